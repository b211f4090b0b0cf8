import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

export const saves = "never";

/** @type {import("../users.js").Visit} */
export async function visit(url, _, note, signal, pause) {
  const client = new Client({ name: "user", version: "1" });
  const transport = new StreamableHTTPClientTransport(new URL("/mcp", url));
  signal.addEventListener("abort", () => client.close());
  await client.connect(transport);
  await client.callTool({ name: "add", arguments: { note } });
  await pause();
  const { structuredContent } = await client.callTool({ name: "list" });
  await transport.terminateSession();
  return /** @type {{notes: string[]}} */ (structuredContent).notes;
}
