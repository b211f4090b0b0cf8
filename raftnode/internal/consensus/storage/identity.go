package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"time"
)

const identityFormat = 1

// Identity is the persistent identity of a server. The server's votes and acknowledgements are tied
// to it, so a disk without it counts as a different server.
type Identity struct {
	// Format is the format version of this record.
	Format int `json:"format"`
	// Server is the server's name.
	Server string `json:"server"`
	// Incarnation identifies this data directory. It is created with the directory and never
	// changes.
	Incarnation string `json:"incarnation"`
	// Cluster is the ID of the server's cluster. It is empty until the server has joined or
	// bootstrapped one.
	Cluster string `json:"cluster,omitempty"`
	// BootstrapServers lists the servers that bootstrapped the cluster. Every server keeps the list,
	// because a bootstrap server that starts late may learn of the cluster from any of them.
	BootstrapServers []BootstrapServer `json:"founders,omitempty"`
	// Joining indicates that the server joined an existing cluster with an empty disk and has not
	// yet found itself in the replicated state. Until it does, its name may belong to an earlier
	// disk that has voted and acknowledged entries, so the server does not vote.
	Joining bool `json:"joining,omitempty"`
	// Stores indicates that the log and vote files have been created. From then on they must exist.
	Stores bool `json:"stores,omitempty"`
	// FormerTTL is the longest member lease of the cluster that this one was restored from. It is
	// reset to zero once the server has waited for those leases to expire, and is zero for a
	// cluster that was not restored.
	FormerTTL time.Duration `json:"formerTTL,omitempty"`
	// Sum is the hexadecimal CRC-32C of the record, computed with Sum empty.
	Sum string `json:"sum,omitempty"`
}

// encode returns the record as JSON, with its checksum.
func (id Identity) encode() ([]byte, error) {
	id.Sum = ""
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return nil, err
	}
	id.Sum = fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli))
	b, err = json.MarshalIndent(id, "", "  ")
	return append(b, '\n'), err
}

// BootstrapServer is one of the servers that bootstrapped a cluster.
type BootstrapServer struct {
	Server      string `json:"server"`
	Incarnation string `json:"incarnation"`
	// Address is the server's Raft address at the time of the bootstrap.
	Address string `json:"address"`
}

// HasNoCluster reports whether the directory at path is absent, empty, or that of a server which has
// not found a cluster yet. It takes no lock. It returns false if the directory is unusable, which
// opening it explains.
func HasNoCluster(path string) bool {
	id, _, err := (&Dir{path: path}).LoadIdentity()
	return err == nil && id.Cluster == ""
}

// LoadIdentity reads the identity. ok is false if the directory is new. It returns [ErrIncomplete]
// if the identity is missing but other data exists, and [ErrUnfinished] if a restore into the
// directory was interrupted.
func (d *Dir) LoadIdentity() (id Identity, ok bool, err error) {
	// .tmp: interrupted while writing the marker
	for _, name := range []string{restoringFile, restoringFile + ".tmp"} {
		if n, err := d.size(name); err != nil || n >= 0 {
			return id, false, errors.Join(err, fmt.Errorf("%s: %w", d.path, ErrUnfinished))
		}
	}
	b, err := os.ReadFile(d.file(identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		for _, name := range []string{logFile, journalFile, voteFile} {
			if n, err := d.size(name); err != nil || n >= 0 {
				return id, false, errors.Join(err,
					fmt.Errorf("%s: %w: there is a %s, but no %s", d.path, ErrIncomplete, name, identityFile))
			}
		}
		// Deleting only the files leaves the snapshot directories behind. The server must not start
		// from them, because they may belong to any cluster.
		if left, err := os.ReadDir(d.file(snapshotsDir)); len(left) > 0 || (err != nil && !errors.Is(err, fs.ErrNotExist)) {
			return id, false, errors.Join(err,
				fmt.Errorf("%s: %w: there are %s, but no %s", d.path, ErrIncomplete, snapshotsDir, identityFile))
		}
		return id, false, nil
	}
	if err != nil {
		return id, false, fmt.Errorf("read identity: %w", err)
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return id, false, &CorruptError{Path: d.file(identityFile), What: "not a valid identity record", Err: err}
	}
	if id.Format != identityFormat {
		return id, false, fmt.Errorf("%s has format %d, but this version only supports format %d",
			d.file(identityFile), id.Format, identityFormat)
	}
	if encoded, err := id.encode(); err != nil || !bytes.Equal(encoded, b) {
		return id, false, &CorruptError{Path: d.file(identityFile), What: "checksum mismatch", Err: err}
	}
	if id.Server == "" || id.Incarnation == "" {
		return id, false, &CorruptError{Path: d.file(identityFile), What: "server name or incarnation is missing"}
	}
	return id, true, nil
}

// SaveIdentity writes the identity durably.
func (d *Dir) SaveIdentity(id Identity) error {
	id.Format = identityFormat
	b, err := id.encode()
	if err != nil {
		return err
	}
	return d.writeFile(identityFile, b)
}

// LoadAddresses returns the addresses last saved by [Dir.SaveAddresses], by server name. They are
// only a hint for discovery, so it returns nil if the file cannot be read.
func (d *Dir) LoadAddresses() map[string]string {
	var list map[string]string
	b, err := os.ReadFile(d.file(addressesFile))
	if err != nil || json.Unmarshal(b, &list) != nil {
		return nil
	}
	return list
}

// SaveAddresses saves the addresses of the other servers, by name.
func (d *Dir) SaveAddresses(list map[string]string) error {
	b, err := json.MarshalIndent(list, "", "  ")
	if err != nil {
		return err
	}
	return d.writeFile(addressesFile, append(b, '\n'))
}
