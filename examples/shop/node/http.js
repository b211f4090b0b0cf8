/** @import { ErrorRequestHandler } from "express" */

/** An error that the client has caused. An update function throws one to store nothing. */
export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

export const invalidBody = () => new Refusal(400, "the body is invalid");

/** @param {number} value @param {number} least @param {number} most */
export const isBetween = (value, least, most) => Number.isInteger(value) && least <= value && value <= most;

/** @type {ErrorRequestHandler} */
export const respondToError = (error, req, res, next) => {
  if (res.headersSent) return next(error);
  res.type("json"); // a stream may have set another type
  const refusal = error.expose ? invalidBody() : error; // express.json marks its errors with expose
  if (refusal instanceof Refusal) return res.status(refusal.status).json({ error: refusal.message });
  console.error(error);
  return res.status(503).json({ error: "the request has failed, and may have been applied" });
};
