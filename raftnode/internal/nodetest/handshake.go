package nodetest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/berth/berth/raftnode/raftnodetest"
)

// The kinds of connection to a Raft port.
const (
	KindRaft  = 1
	KindPeer  = 2
	KindHello = 3
)

// Handshake encodes the handshake of a connection to a Raft port.
func Handshake(version, kind byte, fields map[string]any) []byte {
	payload, err := json.Marshal(fields)
	if err != nil {
		panic(err)
	}
	b := append([]byte("BRTH"), version, kind)
	return append(binary.BigEndian.AppendUint32(b, uint32(len(payload))), payload...)
}

// ReadHandshakeReply reads the reply to a handshake.
func ReadHandshakeReply(conn io.Reader) (map[string]any, error) {
	var h [10]byte
	if _, err := io.ReadFull(conn, h[:]); err != nil {
		return nil, err
	}
	if string(h[:4]) != "BRTH" {
		return nil, fmt.Errorf("the reply begins with %q", h)
	}
	payload := make([]byte, binary.BigEndian.Uint32(h[6:]))
	if _, err := io.ReadFull(conn, payload); err != nil {
		return nil, err
	}
	reply := map[string]any{}
	return reply, json.Unmarshal(payload, &reply)
}

// NewServerFields returns the handshake fields of a server that the cluster does not know yet.
func NewServerFields(s *raftnodetest.Server) map[string]any {
	return map[string]any{"cluster": s.Node.Cluster(), "server": "newcomer", "incarnation": "x", "address": "client:1", "to": s.Name}
}
