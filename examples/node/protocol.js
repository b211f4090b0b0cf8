// Loads berth.proto, and converts its durations and errors.
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { loadSync } from "@grpc/proto-loader";
import protobuf from "protobufjs";

/**
 * A decoded message. Its 64-bit integers and enums are strings, and an unset message field is null.
 * @typedef {Record<string, any>} Message
 */

const definitions = loadSync("berth.proto", {
  includeDirs: [
    import.meta.dirname,
    dirname(createRequire(import.meta.url).resolve("protobufjs")), // for google/api/annotations.proto
  ],
  longs: String,
  enums: String,
  defaults: true,
  oneofs: true,
});

/** @param {string} name Such as "Placements.Lookup". */
export function method(name) {
  const [service, rpc] = name.split(".");
  return /** @type {import("@grpc/proto-loader").ServiceDefinition} */ (definitions[`berth.v1.${service}`])[rpc];
}

/** @param {Message | null} d A google.protobuf.Duration. */
export const milliseconds = (d) => (d ? Number(d.seconds ?? 0) * 1000 + (d.nanos ?? 0) / 1e6 : 0);

/** @param {number} ms */
export const duration = (ms) => ({ seconds: Math.floor(ms / 1000), nanos: Math.floor((ms % 1000) * 1e6) });

// The fields of google.rpc's messages that berth uses.
const { root: errorTypes } = protobuf.parse(`
  syntax = "proto3";
  message Status { repeated Any details = 3; }
  message Any { string type_url = 1; bytes value = 2; }
  message ErrorInfo { string reason = 1; map<string, string> metadata = 3; }
  message RetryInfo { Duration retry_delay = 1; }
  message Duration { int64 seconds = 1; int32 nanos = 2; }
`);

/** @type {(type: string, bytes: Uint8Array) => Message} */
const decode = (type, bytes) => errorTypes.lookupType(type).decode(bytes);

/** A failed call. */
export class BerthError extends Error {
  /** Such as "NOT_PLACED". It is empty if the error comes from gRPC or a proxy. */
  reason = "";
  /** @type {Record<string, string>} */
  metadata = {};
  /** How many milliseconds the server asks the caller to wait before a retry. */
  retryAfter = 0;

  /** @param {import("@grpc/grpc-js").ServiceError} cause */
  constructor(cause) {
    super(cause.details, { cause });
    this.code = cause.code;
    const [status] = cause.metadata.get("grpc-status-details-bin");
    for (const { typeUrl, value } of Buffer.isBuffer(status) ? decode("Status", status).details : []) {
      if (typeUrl.endsWith("/google.rpc.ErrorInfo")) ({ reason: this.reason, metadata: this.metadata } = decode("ErrorInfo", value));
      if (typeUrl.endsWith("/google.rpc.RetryInfo")) this.retryAfter = milliseconds(decode("RetryInfo", value).retryDelay);
    }
  }
}

/**
 * @param {unknown} error
 * @param {...string} reasons
 */
export const hasReason = (error, ...reasons) => error instanceof BerthError && reasons.includes(error.reason);
