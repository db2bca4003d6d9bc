"""The exceptions. Their classes say whether a failed write may have been applied."""

import logging
from typing import Any

from ._library import STATUS_NAMES, ffi, is_cffi, native

log = logging.getLogger("synod")


class Error(Exception):
    """Base class of the failures that libsynod reports.

    `status` is the name of libsynod's status, such as "SYNOD_LOST". `grpc_code` is the server's gRPC code, or 0.
    """

    status = "SYNOD_INVALID"
    grpc_code = 0

    def __init__(self, failure: Any) -> None:
        """`failure` is a message, or a synod_reply or synod_error from `synod.lib`."""
        if is_cffi(failure):
            self.status, self.grpc_code = STATUS_NAMES[failure.status], failure.grpc_code
            failure = ffi.string(failure.message).decode(errors="replace")
        super().__init__(failure)


class UnknownOutcomeError(Error):
    """A write was sent but not answered. It may have been applied, or may still be, even after later writes.

    A read that does not show it proves nothing. If a late copy would do harm, make the write conditional.
    """

    status = "SYNOD_UNKNOWN"


class LostError(Error):
    """The lock, lease or job is no longer yours. Stop the work that depends on it."""

    status = "SYNOD_LOST"


class NotAppliedError(Error):
    """The request was not applied and never will be, so a retry cannot apply it twice."""


class UnavailableError(NotAppliedError):
    """No member served the request within the connection's timeout."""

    status = "SYNOD_UNAVAILABLE"


class RefusedError(NotAppliedError):
    """The cluster rejected the request."""

    status = "SYNOD_REFUSED"


class AuthenticationError(RefusedError):
    """The user name or password is missing or wrong."""


class PermissionDeniedError(RefusedError):
    """The user lacks a permission that the request needs."""


class BusyError(NotAppliedError):
    """The lock was not acquired in time. It may be held, or the cluster may be slow or without a quorum."""

    status = "SYNOD_BUSY"


class CompactedError(NotAppliedError):
    """The requested revision has been compacted. Start again from the current state."""

    status = "SYNOD_COMPACTED"


class InvalidError(NotAppliedError, ValueError):
    """libsynod rejected an argument or a setting."""


class ClosedError(ValueError):
    """The object was used after it was closed. This is not an `Error`, so that retry loops end."""


class ForkError(RuntimeError):
    """A connection was used in the child of a fork. Connect again in the child."""


_BY_STATUS: dict[str, type[Error]] = {
    kind.status: kind for kind in (UnknownOutcomeError, LostError, UnavailableError, RefusedError, BusyError, CompactedError, InvalidError)
}
_DEADLINE_EXCEEDED = 4
_PERMISSION_DENIED = 7


def error_from_c(failure: Any) -> Error:
    """Returns the exception for a failed synod_reply or a synod_error."""
    status, code = STATUS_NAMES[failure.status], failure.grpc_code
    kind = _BY_STATUS.get(status, Error)
    if kind is RefusedError:
        if code == _PERMISSION_DENIED:
            kind = PermissionDeniedError
        elif native.invoke(None, "is_login_failure", (code, failure.message)):
            kind = AuthenticationError
    message = failure.message.decode(errors="replace")
    if code == _DEADLINE_EXCEEDED:
        message += ": the cluster may be overloaded or without a quorum; check it with `synod status`"
    error = kind(message)
    error.status, error.grpc_code = status, code
    return error
