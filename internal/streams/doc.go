// Package streams carries many connections between two processes as streams inside a few TLS connections.
//
// Over HTTP/1.1, each concurrent request needs its own connection. If each of those needed a TLS handshake,
// a backlog would take the CPU time that could clear it. A stream costs only a round trip. HTTP/2 would
// remove the handshakes too, but costs more for each request, and changes what a handler sees.
//
// A [Dialer] and a listener of [Listen] agree on [Protocol] during the handshake. With any other peer, they
// return the TLS connection itself.
//
// The streams are those of libp2p's yamux. hashicorp/yamux and xtaci/smux cannot reset a stream, so a handler
// would not learn that its response is unwanted. Their windows also have a fixed size, which is either too
// small for a distant peer or too large for many stalled readers. This package adds what net/http and the
// routers expect of a TCP connection:
//
//   - A dial succeeds only after the server has begun to use the stream. So no request is written to a peer
//     that was already dead, frozen or stopping (dialer.go).
//   - The spare streams that a backlog has left in a pool take no requests for such a peer either (reuse.go).
//   - Data that has arrived can still be read after the connection has broken, and a write to a stream that
//     the peer has closed fails (stream.go).
//   - A distant peer gets more connections, so that a lost packet delays few streams (connslots.go).
//   - On a shared connection, a large transfer does not queue up ahead of small requests (queue.go).
//   - A stopping server delivers its last responses before the process exits (session.go).
package streams

// Protocol is the name of the streams in TLS's application-layer protocol negotiation (ALPN).
const Protocol = "berth-streams/1"
