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


def _why_no_thread(what: str) -> str:
    """Explains why a thread of the package could not serve something between the program's calls. Empty: it can."""
    if _before_fork():
        why = "cannot outlast a fork of uWSGI's master; set lazy-apps and enable-threads"
    elif not getattr(sys.modules.get("uwsgi"), "has_threads", True):
        why = "uWSGI stops between requests; set enable-threads"
    else:
        return ""
    return "evensong: %s needs a thread, which %s" % (what, why)


def _warn_without_threads(what: str) -> None:
    """Warns about something that works during a call, and reports its own loss."""
    why = _why_no_thread(what)
    if why:
        warnings.warn(why, RuntimeWarning, stacklevel=1)


def _refuse_without_threads(what: str) -> None:
    """Refuses something that would end unnoticed."""
    why = _why_no_thread(what)
    if why:
        raise RuntimeError(why)
