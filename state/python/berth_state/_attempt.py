"""Runs one attempt of a job, and commits its result.

The agent decides when an attempt starts, and how long to wait after a failure. This module keeps
four rules:

1. An attempt may write only while the row still contains the job's token. That is checked inside
   the write, because the agent's call to stop a canceled job can arrive too late. See _guard.
2. The result is stored in the same write that removes the job, so it is applied only once. See
   _commit.
3. If the result cannot be stored, it is kept in memory, and the next attempt does not repeat the
   job's side effects. See KeptResults. But a result whose change raises is dropped: the change may
   have found it outdated, and only the job can compute a new one.
4. An error of the user's functions is reported as is_handler_error, even if it is a StateError. The
   agent then waits longer than in an outage, because each attempt may repeat a costly side effect.
"""

import inspect
from collections.abc import Callable, Generator
from functools import wraps
from typing import Any

from ._args import decode_args
from ._change import Change, Content, Edit, reject_nested_call
from ._error import StateError, class_of, not_stored
from ._header import Entry, idempotency_key_of
from ._job import Canceled
from ._kind import Kind
from ._link import Request
from ._work import Access, RunJob, Work


class Attempt:
    def __init__(self, kind: Kind[Any], request: Request) -> None:
        self._kind = kind
        self._request = request
        self._owner = kind.agent.owner_in(request)
        self._token: str = request.frame["token"]
        self._traceparent: str | None = request.frame.get("traceparent")
        self._canceled = Canceled()
        self._has_ended = False
        # The error that _guard has last raised because the row no longer contains the token.
        self._lacks_token: StateError | None = None
        request.on_stop = self._canceled.set

    def run(self) -> Work:
        results = self._kind.kept_results
        try:
            content: Content = yield Access(self._owner)
            if entry := content.header.find(self._token):
                kept = results.find(self._token)
                result = kept.result if kept else (yield from self._call_function(entry, content))
                if not kept:  # before the commit, during which asyncio may cancel this attempt
                    results.keep(self._token, result)
                yield from self._commit(result)
            results.drop(self._token)
            return {}
        finally:
            # The job may have left a task or a thread behind. That must not write from now on,
            # because the next attempt may be running.
            self._has_ended = True

    def _call_function(self, entry: Entry, content: Content) -> Generator[RunJob, Any, Any]:
        assert self._kind.handlers
        function = self._kind.handlers.jobs.get(entry["name"])
        if function is None:
            raise not_stored(f"this release has no job {entry['name']}")
        self._reject_stopped()

        frame, value = self._request.frame, self._kind.decode(content.text)
        self._request.is_handler_error = True
        args = decode_args(entry.get("args"))
        fields = (frame["key"], value, args, idempotency_key_of(self._token), frame["attempt"])
        result = yield RunJob(
            function, fields, self._canceled, self._prepare_update, self._traceparent
        )
        _check_result(entry["name"], result)
        self._request.is_handler_error = False

        # A job that was told to stop may have returned early, so its result must not be committed,
        # or kept for the next attempt.
        self._reject_stopped()
        return result

    def _commit(self, result: Any) -> Generator[Access, Any, None]:
        change = None if result is None else self._edit_of_result(result)

        def finish(content: Content) -> Content:
            header = content.header.draft()
            # Remove the job first, so that even a full header has room for the result's next job.
            header.finish(self._token)
            content = content._replace(header=header)
            self._request.is_handler_error = True
            content = change(content) if change else content
            self._request.is_handler_error = False
            return content

        try:
            yield Access(self._owner, self._guard(finish))
        except StateError as error:
            # If _guard has found the job canceled, nothing is left to commit. But the cancellation
            # may have been in the same batch, and if that write fails, the job may still be stored.
            # The error is then that of the write, so only _guard's own error counts.
            if error is self._lacks_token:
                return
            # Only a failure of the database renews the result's time. A value that is rejected may
            # never become storable. The job must then run again, so that it can give up.
            if not self._request.is_handler_error:
                self._kind.kept_results.keep(self._token, result)
            raise

    def _edit_of_result(self, result: Callable[..., object]) -> Change:
        @wraps(result)  # the result's own parameters decide whether it gets a Key
        def dropping_if_refused(*arguments: object) -> object:
            try:
                return result(*arguments)
            except Exception:
                self._kind.kept_results.drop(self._token)
                raise

        return self._kind.edit_of_handler(dropping_if_refused, self._traceparent)

    def _prepare_update(self, function: Any) -> tuple[Change, Access]:
        """Returns the Change for a call of job.update, and the step that stores it."""
        reject_nested_call()
        change = self._kind.edit_of_handler(function, self._traceparent)

        def reporting(content: Content) -> Content:
            changed = change(content)
            self._kind.agent.report_update(self._owner, self._token)
            return changed

        return change, Access(self._owner, self._guard(reporting))

    def _guard(self, edit: Edit) -> Edit:
        """Returns an edit that fails if this attempt has ended, or its job is no longer stored."""

        def guarded(content: Content) -> Content:
            self._reject_stopped()
            if self._token not in content.header.texts:
                identity = self._owner.identity
                self._lacks_token = not_stored(f"the job of {identity} is canceled or replaced")
                raise self._lacks_token
            return edit(content)

        return guarded

    def _reject_stopped(self) -> None:
        if self._canceled.is_set() or self._has_ended:
            raise not_stored(
                f"this attempt for a job of {self._owner.identity} has ended, or was canceled"
            )


def _check_result(name: str, result: object) -> None:
    if result is None or callable(result):
        return
    if inspect.iscoroutine(result):
        result.close()  # the error below replaces the warning that it was never awaited
    raise TypeError(
        f"the job {name} must return a change or None, not a value of the type {class_of(result)}: "
        "write return lambda value: value.update(answer=answer)"
    )
