/** @import { State } from "berth-state" */
/** @import { RequestHandler } from "express" */
/** @import { Order } from "./order.js" */
import { once } from "node:events";
import { StateError } from "berth-state";
import { summaryOf } from "./summary.js";

/**
 * Sends the order as a server-sent event, now and after each update.
 * @type {(orders: State<Order>) => RequestHandler}
 */
export const streamOrder = (orders) => async (req, res) => {
  const closed = new AbortController();
  const { signal } = closed;
  res.on("close", () => closed.abort());
  res.type("text/event-stream");
  try {
    for await (const order of orders.watch(req.headers, { signal })) {
      const hasRoom = res.write(`data: ${JSON.stringify(summaryOf(order))}\n\n`);
      if (!hasRoom) await once(res, "drain", { signal });
    }
  } catch (error) {
    const hasMoved = error instanceof StateError && error.hasMoved; // the client must reconnect
    if (!signal.aborted && !hasMoved) throw error;
  }
  res.end();
};
