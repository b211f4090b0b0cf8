// Cancels a statement that PostgreSQL is still running.

const TIMEOUT_MS = 2000;

/**
 * Sends a cancel request for a client's statement, and returns when the server has handled it, or after a timeout.
 *
 * pg has no public method for that. The request takes a new connection of the same kind as the client's,
 * because a proxy may route by TLS.
 *
 * @param {any} client of pg
 * @param {unknown} stream the pool's option of that name
 * @returns {Promise<void>}
 */
export function cancelStatement({ connection, host, port, processID, secretKey }, stream) {
  return new Promise((resolve, reject) => {
    const { ssl, sslNegotiation } = connection;
    const request = new connection.constructor({ ssl, sslNegotiation, stream: typeof stream === "function" ? stream : undefined });
    const timer = setTimeout(() => request.stream.destroy(), TIMEOUT_MS);
    request.on("error", reject);
    request.on("end", () => {
      clearTimeout(timer);
      resolve();
    });

    if (ssl && sslNegotiation !== "direct") request.on("connect", () => request.requestSsl());
    request.on(ssl ? "sslconnect" : "connect", () => request.cancel(processID, secretKey));
    if (host.startsWith("/")) request.connect(`${host}/.s.PGSQL.${port}`);
    else request.connect(port, host);
  });
}
