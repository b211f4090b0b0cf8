package apimsg

import "github.com/berth/berth/lookupclient/apiv1"

// Revocations returns the message for a server's revocation lists. It returns nil if the receiver
// has sent no digest, and so wants no lists, or if it has sent theirs.
func Revocations(lists [][]byte, digest string, received *string) *apiv1.Revocations {
	if received == nil || *received == digest {
		return nil
	}
	m, room := &apiv1.Revocations{Digest: digest}, apiv1.RevocationBytesMax
	for _, list := range lists {
		if len(list) > room { // part of a list has no valid signature
			m.Omitted++
			continue
		}
		m.Lists = append(m.Lists, list)
		room -= len(list)
	}
	return m
}
