// A stateful MCP server. Its sessions exist only in memory, under IDs that it generates.
import { randomUUID } from "node:crypto";
import http from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { StreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/streamableHttp.js";
import { z } from "zod";

/** @type {Map<string, StreamableHTTPServerTransport>} */
const sessions = new Map();

async function newSession() {
  /** @type {string[]} */
  const notes = [];
  const server = new McpServer({ name: "notes", version: "1" });
  server.registerTool("add", { inputSchema: { note: z.string() } }, async ({ note }) => {
    await sleep(600);
    notes.push(note);
    return { content: [] };
  });
  server.registerTool("list", {}, () => ({ content: [], structuredContent: { notes } }));
  /** @type {StreamableHTTPServerTransport} */
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: randomUUID,
    onsessioninitialized: (id) => void sessions.set(id, transport),
    onsessionclosed: (id) => void sessions.delete(id),
  });
  await server.connect(transport);
  return transport;
}

http.createServer(async (req, res) => {
  if (req.url !== "/mcp") return res.writeHead(404).end();
  const id = req.headers["mcp-session-id"];
  const transport = id ? sessions.get(String(id)) : await newSession();
  return transport ? transport.handleRequest(req, res) : res.writeHead(404).end();
}).listen(Number(process.argv[2]), "127.0.0.1");
