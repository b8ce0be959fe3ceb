# SPDX-License-Identifier: Apache-2.0
"""Tests of the watchdog, whose ticks the test makes, and of the options and errors of sockets."""

from __future__ import annotations

import socket
import ssl
import unittest
from typing import Any
from unittest import mock

import evensong
from evensong import _sockets, _watchdog
from test_roamer import Daemon


class Watchdog(unittest.TestCase):
    def setUp(self) -> None:
        self.daemon = Daemon(self, [0])
        with mock.patch.object(evensong.Session, "_start_ticking"):
            self.roamer = evensong.roam([self.daemon.address])
        self.addCleanup(self.roamer.kill)
        session: Any = self.roamer.session
        self.watchdog = session._inbox.watchdog
        self.offer = mock.Mock(return_value=True)  # no probe returns

    def survives(self, ticks: int = 70, reads: bool = True) -> bool:
        for _ in range(ticks):
            if not self.watchdog.tick(self.offer, reads):
                return False
            if self.watchdog._handshake:
                self.watchdog._handshake.join()
        return True

    def test_long_membership_change(self) -> None:
        self.assertTrue(self.survives())
        self.daemon.refusal = b"\xfd"  # it is full
        self.assertTrue(self.survives())
        self.offer.assert_called_once()
        if hasattr(socket, "TCP_USER_TIMEOUT"):  # it would end a sender that the daemon holds back
            self.assertEqual(self.watchdog.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT), 0)

    def test_failed_handshakes(self) -> None:
        self.daemon.sends = [0] * 100
        self.assertTrue(self.survives(reads=False))
        with mock.patch.object(_watchdog, "_link_state", return_value=(False, True)):
            self.assertTrue(self.survives())
        self.assertFalse(self.survives(34))

    def test_refused_probe(self) -> None:
        me, service = (self.roamer.private_group,), evensong.Service.RELIABLE
        probe = evensong.Rejected(evensong.Request.MULTICAST, me, service, _watchdog._PROBE_TYPE, _watchdog._PROBE_DATA)
        self.assertTrue(self.watchdog.take_probe(probe))
        self.assertTrue(self.survives())
        self.offer.assert_not_called()

    def test_no_probe_wakes_select(self) -> None:
        self.roamer.fileno()
        self.assertTrue(self.survives())
        self.offer.assert_not_called()


class Sockets(unittest.TestCase):
    def test_keepalive_on_macos(self) -> None:
        sock = mock.Mock(family=socket.AF_INET)
        with mock.patch("sys.platform", "darwin"):
            _sockets._watch(sock)
        sock.setsockopt.assert_any_call(socket.IPPROTO_TCP, 0x10, 15)

    def test_advice(self) -> None:
        old = ssl.SSLError()
        old.reason = "TLSV1_ALERT_PROTOCOL_VERSION"
        self.assertIn("TLS 1.3", str(_sockets._tls_error(old)))
        strict = ssl.SSLCertVerificationError()
        strict.verify_code, strict.verify_message = 92, "CA cert does not include key usage extension"
        self.assertIn("keyUsage=critical,keyCertSign", str(_sockets._tls_error(strict)))
