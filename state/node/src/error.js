/** Fail the request. Unless mayBeStored is false, its change may be stored, now or later, so do not repeat or undo it. */
export class StateError extends Error {
  name = "StateError";

  /**
   * @param {string} [message]
   * @param {{ cause?: unknown, mayBeStored?: boolean, hasMoved?: boolean }} [options]
   */
  constructor(message, options) {
    super(message, options);
    this.mayBeStored = options?.mayBeStored ?? true;
    this.hasMoved = options?.hasMoved ?? false;
  }
}

/** Marks a failure of a job's or a message's own function, which gets a longer backoff than an outage. No application sees it. */
export class HandlerError extends Error {
  /** @param {unknown} cause whatever the function has thrown */
  constructor(cause) {
    super("the handler has failed", { cause });
  }
}

/**
 * Returns the error of a call that has sent no write.
 *
 * @param {string} message
 * @param {{ cause?: unknown, hasMoved?: boolean }} [options]
 */
export function notStored(message, options) {
  return new StateError(message, { ...options, mayBeStored: false });
}

/** @param {{ identity: string }} owner */
export function closedError({ identity }) {
  return notStored(`the State of ${identity.split("/")[0]} is closed`);
}

/** @param {{ identity: string }} owner */
export function movedError({ identity }) {
  return notStored(`${identity} has moved or was released since this request began`, { hasMoved: true });
}
