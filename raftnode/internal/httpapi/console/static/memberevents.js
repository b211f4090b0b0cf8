// What the type of a member's event does not say by itself.

/** @import {ClusterEvent} from "./types.js" */

/** The types of the events of members, as in a filter. */
export const memberTypes = "member_joined,member_draining,member_blocked,member_superseded,member_live,member_cordoned,member_uncordoned,member_left,member_expired";

/**
 * Returns the type under which the console shows an event. In the API, a change of health has the type
 * of the member's state, and only its reason has the direction.
 * @param {ClusterEvent} e
 */
export function shownType(e) {
  if (e.cause !== "health") return e.type;
  return e.reason?.startsWith("unhealthy") ? "MEMBER_UNHEALTHY" : "MEMBER_HEALTHY";
}

/**
 * Translates a filter's types, which may include member_unhealthy, for the API. The server then sends too
 * many events, and matches selects the wanted ones.
 * @param {string} types
 * @returns {{types: string, matches: (e: ClusterEvent) => boolean}}
 */
export function translateTypes(types) {
  const wanted = types.split(",");
  if (!wanted.includes("member_unhealthy")) return { types, matches: () => true };
  return {
    types: wanted.map((type) => (type === "member_unhealthy" ? "member_live" : type)).join(","),
    matches: (e) => e.type !== "MEMBER_LIVE" || wanted.includes("member_live") || shownType(e) === "MEMBER_UNHEALTHY",
  };
}

/** Follows the live incarnation of each member, because the previous one often ends after it has joined. */
export class LiveIncarnations {
  /** @type {Map<string | undefined, string | undefined>} */
  #byMember = new Map();

  /** Call it if events are missing. */
  forget() {
    this.#byMember.clear();
  }

  /**
   * Takes the next of all events of members. If that ends an incarnation while another one of the member is
   * live, it returns the live one.
   * @param {ClusterEvent} e
   */
  observe(e) {
    const live = this.#byMember.get(e.member);
    const stopsBeingLive = /^MEMBER_(DRAINING|BLOCKED|SUPERSEDED|LEFT|EXPIRED)$/.test(e.type);
    if (/^MEMBER_(JOINED|LIVE)$/.test(e.type)) this.#byMember.set(e.member, e.incarnation);
    else if (stopsBeingLive && e.incarnation === live) this.#byMember.delete(e.member);
    else if (/^MEMBER_(LEFT|EXPIRED)$/.test(e.type)) return live;
    return undefined;
  }
}
