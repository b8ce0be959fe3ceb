# SPDX-License-Identifier: Apache-2.0
"""Knows where uWSGI cannot run threads.

Its master imports the application, and then forks in C, without the hooks of Python. If another thread wants the
interpreter's lock at that moment, the worker waits for that lock for ever. Without enable-threads, a worker also keeps
that lock between requests, so other threads stand still."""

from __future__ import annotations

import sys
import warnings


def _before_fork() -> bool:
    """Reports whether this is the process of uWSGI that forks the workers."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id") or uwsgi.worker_id():
        return False
    return not any(getattr(uwsgi, name, bool)() for name in ("mule_id", "i_am_the_spooler"))


def _warn_without_threads(what: str) -> None:
    """Warns if a thread of the package could not serve something between the program's calls."""
    uwsgi = sys.modules.get("uwsgi")
    if _before_fork():
        text = "evensong: %s needs a thread, which cannot outlast a fork of uWSGI's master; set lazy-apps" % what
        warnings.warn(text + " and enable-threads", RuntimeWarning, stacklevel=1)
    elif not getattr(uwsgi, "has_threads", True):
        text = "evensong: %s needs a thread, which uWSGI stops between requests; set enable-threads" % what
        warnings.warn(text, RuntimeWarning, stacklevel=1)
