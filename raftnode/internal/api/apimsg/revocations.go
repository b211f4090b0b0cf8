package apimsg

import "github.com/berth/berth/lookupclient/apiv1"

// Revocations returns the message that carries a server's revocation lists, whose digest is digest. received
// is the digest that the client has sent. Revocations returns nil if the two are equal, because the client
// has the lists already. It also returns nil if received is nil, which means that the client wants no lists.
func Revocations(lists [][]byte, digest string, received *string) *apiv1.Revocations {
	if received == nil || *received == digest {
		return nil
	}
	m, room := &apiv1.Revocations{Digest: digest}, apiv1.RevocationBytesMax
	for _, list := range lists {
		// A list that does not fit is omitted whole, because its signature would not be valid for a part.
		if len(list) > room {
			m.Omitted++
			continue
		}
		m.Lists = append(m.Lists, list)
		room -= len(list)
	}
	return m
}
