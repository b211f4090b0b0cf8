/** @import { ChangeWithKey, JobHandler, State } from "berth-state" */
/** @import { RequestHandler } from "express" */
/** @import { Order } from "./order.js" */
/** @import { Provider } from "./provider.js" */
import { invalidBody, Refusal } from "./http.js";
import { Declined } from "./provider.js";
import { abandon } from "./saga.js";
import { summaryOf } from "./summary.js";

/**
 * Stores the job pay together with the new status, and responds without waiting.
 * @type {(orders: State<Order>) => RequestHandler}
 */
export const startPayment = (orders) => async (req, res) => {
  const card = req.body?.card; // the provider's name for the card, and not its number
  if (typeof card !== "string" || card === "" || card.length > 64) throw invalidBody();
  const updated = await orders.update(req.headers, (order, key) => {
    if (order.status !== "reserved") throw new Refusal(409, "the order is not waiting for a payment");
    order.status = "paying";
    order.paymentToken = key.scheduleWithToken("pay", { id: "payment", args: { card } });
  });
  res.json(summaryOf(updated));
};

/**
 * The job that charges the card. It can run several times, always with the same token.
 * @type {(provider: Provider) => JobHandler<Order, { card: string }>}
 */
export const pay = (provider) => async (job) => {
  if (job.attempt > 5) return markFailed;
  try {
    await provider.charge(job.token, job.args.card, job.value.amount, job.signal);
  } catch (error) {
    if (error instanceof Declined) return markFailed;
    throw error; // berth runs the job again
  }
  return markPaid;
};

/** @type {ChangeWithKey<Order>} */
const markPaid = (order, key) => {
  order.status = "paid";
  key.cancel("expiry");
};

/** @type {ChangeWithKey<Order>} */
const markFailed = (order, key) => abandon(order, key, "failed");

/**
 * The job that undoes a charge. It never gives up, because the money is the user's.
 * @type {(provider: Provider) => JobHandler<Order, string>}
 */
export const refund = (provider) => async (job) => {
  await provider.refund(job.args, job.signal);
};
