import assert from "node:assert/strict";

export const saves = "later";

/**
 * Sends what a page on another origin sends.
 * @type {import("../users.js").Visit}
 */
export async function visit(url, user, text) {
  const preflight = await fetch(`${url}/chat`, {
    method: "OPTIONS",
    headers: { Origin: "http://app.test", "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "x-chat" },
  });
  assert.equal(preflight.headers.get("Access-Control-Allow-Origin"), "*", await preflight.text());
  const response = await fetch(`${url}/chat`, {
    method: "POST",
    headers: { "X-Chat": user.key, "Content-Type": "application/json" },
    body: JSON.stringify({ text }),
  });
  const events = await response.text();
  assert.equal(response.status, 200, events);
  return JSON.parse(events.split("data: ")[1]);
}
