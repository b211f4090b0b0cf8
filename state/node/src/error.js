/** Fail the request. Its change may be stored, now or later, so do not repeat or undo it. */
export class StateError extends Error {
  name = "StateError";
}
