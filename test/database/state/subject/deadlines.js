// The actions and variants for the options deadline and onDeadline.

/** @import { Order } from "./actions.js" */
/** @import { Variant } from "./subject.js" */

/** @type {Record<string, (order: Order) => unknown>} */
export const actions = {};

/** @type {Record<string, Variant>} */
export const variants = {};
