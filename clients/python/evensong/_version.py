# SPDX-License-Identifier: Apache-2.0
"""The version of the package. build_backend.py reads it, too."""

__version__ = "0.9.0"
