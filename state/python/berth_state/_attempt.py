"""One attempt for a job. The agent decides when it starts, and how long to wait after a failure.

1. The token decides, inside the write. The agent's stop can come too late.       _guard
2. The result is stored together with the job's removal.                          _commit
3. If only that write fails, the next attempt repeats no side effect.             KeptResults
4. Any error of the user's functions gets the long backoff, even a StateError.    is_handler_error
"""

import inspect
from collections.abc import Generator
from typing import Any

from ._change import Change, Content, Edit, reject_nested_call
from ._error import StateError, class_of, not_stored
from ._header import Entry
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
        self._canceled = Canceled()
        self._has_ended = False
        self._lacks_token: StateError | None = None  # the last refusal for that reason
        request.on_stop = self._canceled.set

    def run(self) -> Work:
        results = self._kind.kept_results
        try:
            content: Content = yield Access(self._owner)
            if entry := content.header.find(self._token):
                kept = results.find(self._token)
                result = kept.result if kept else (yield from self._call_function(entry, content))
                yield from self._commit(result)
            results.drop(self._token)
            return {}
        finally:
            self._has_ended = True  # a task or a thread that it has left behind must not write

    def _call_function(self, entry: Entry, content: Content) -> Generator[RunJob, Any, Any]:
        assert self._kind.handlers
        function = self._kind.handlers.jobs.get(entry["name"])
        if function is None:
            raise not_stored(f"this release has no job {entry['name']}")
        self._reject_stopped()

        frame, value = self._request.frame, self._kind.decode(content.text)
        fields = (frame["key"], value, entry.get("args"), self._token, frame["attempt"])
        self._request.is_handler_error = True
        result = yield RunJob(function, fields, self._canceled, self._prepare_update)
        _check_result(entry["name"], result)
        self._request.is_handler_error = False

        self._reject_stopped()  # its result must not be kept for the next attempt
        return result

    def _commit(self, result: Any) -> Generator[Access, Any, None]:
        change = None if result is None else self._kind.edit_of(result)

        def finish(content: Content) -> Content:
            header = content.header.draft()
            header.finish(self._token)  # first, so that the next job has its room
            content = content._replace(header=header)
            self._request.is_handler_error = True
            content = change(content) if change else content
            self._request.is_handler_error = False
            return content

        try:
            yield Access(self._owner, self._guard(finish))
        except Exception as error:
            # A failed write replaces the refusal, because its batch may have had the removal.
            if error is self._lacks_token:
                return
            if isinstance(error, StateError) and not self._request.is_handler_error:
                self._kind.kept_results.keep(self._token, result)
            else:
                self._kind.kept_results.drop(self._token)
            raise

    def _prepare_update(self, function: Any) -> tuple[Change, Access]:
        reject_nested_call()
        change = self._kind.edit_of(function)
        return change, Access(self._owner, self._guard(change))

    def _guard(self, edit: Edit) -> Edit:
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
