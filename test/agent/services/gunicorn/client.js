import assert from "node:assert/strict";

export const saves = "each write";

/** @type {import("../users.js").Visit} */
export async function visit(url, user, item) {
  const response = await fetch(`${url}/cart`, { method: "POST", headers: user.cookie ? { Cookie: user.cookie } : {}, body: item });
  const body = await response.text();
  assert.equal(response.status, 200, body);
  user.cookie ??= response.headers.getSetCookie()[0].split(";")[0];
  return JSON.parse(body);
}
