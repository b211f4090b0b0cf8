package runrecord

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/berth/berth/placement"
)

// recordBytesMax is the maximum size of a record's file.
const recordBytesMax = 1024

// Record names an incarnation.
type Record struct {
	Cluster     string                `json:"cluster"`
	Name        placement.MemberID    `json:"name"`
	Incarnation placement.Incarnation `json:"incarnation"`
	// Agent indicates that child processes act for the incarnation.
	Agent bool `json:"agent"`
}

// origin distinguishes a file from its copies.
type origin struct {
	Boot   string `json:"boot"`
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// content is what a file holds: one line of JSON, and one with its checksum.
type content struct {
	Record
	origin
}

func (c content) encode() []byte {
	line, _ := json.Marshal(c) // cannot fail for these types
	return withChecksum(line)
}

func withChecksum(line []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", line, crc32.ChecksumIEEE(line))
}

func decode(data []byte) (c content, err error) {
	if len(data) > recordBytesMax {
		return c, fmt.Errorf("it has more than %d bytes", recordBytesMax)
	}
	line, _, _ := bytes.Cut(data, []byte("\n"))
	if !bytes.Equal(data, withChecksum(line)) {
		return c, errors.New("it is incomplete or corrupt")
	}
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.DisallowUnknownFields() // a later version's field may restrict the proof, as Agent does
	err = decoder.Decode(&c)
	return c, err
}
