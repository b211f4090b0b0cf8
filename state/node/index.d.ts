/** The headers of a request: `req.headers` of Node.js, Express or Fastify, or a Fetch `Headers`. */
export type RequestHeaders =
  | { readonly [name: string]: string | string[] | undefined }
  | { get(name: string): string | null | undefined };

/** A pool of pg, mysql2 or mysql2/promise. */
export type Pool =
  | { readonly totalCount: number; connect(): unknown }
  | { getConnection(...args: never[]): unknown };

/** A change modifies its argument in place, returns nothing and is not async. It throws to refuse. */
export type Change<T> = (value: T) => void | undefined;

export interface Options {
  /** Up to 63 lowercase letters, digits and underscores. Default: berth_state. */
  table?: string | undefined;
}

/**
 * A State keeps one JSON value for each key of a service behind berth agent.
 *
 * The calls for a key complete in the order in which they were made. They reject with a {@link StateError}
 * if the database fails or the key has moved, and with a TypeError after a misuse.
 */
export class State<T extends object> {
  private constructor();

  /**
   * Returns the State of a kind, and creates its table unless it exists. Call it once, at the start.
   *
   * @param kind The name before `=` in the agent's `--route`.
   * @param initial The value of a new key: an object or an array.
   */
  static open<T extends object>(pool: Pool, kind: string, initial: T, options?: Options): Promise<State<T>>;

  /** Returns a copy of the value. Modifying the copy stores nothing. */
  get(headers: RequestHeaders): Promise<T>;

  /**
   * Lets `change` modify the value, stores the result, and returns a copy of it.
   *
   * `change` runs later, once the value is loaded, and sees its variables as they are then.
   * If `change` throws, nothing is stored, and the call rejects with that error. A value of over
   * 1 MiB of JSON is refused with a RangeError.
   */
  update(headers: RequestHeaders, change: Change<T>): Promise<T>;

  /** Resets the key to the initial value. */
  delete(headers: RequestHeaders): Promise<void>;
}

/** Fail the request. Its change may be stored, now or later, so do not repeat or undo it. */
export class StateError extends Error {}
