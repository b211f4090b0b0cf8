package switchnet

import (
	"encoding/binary"
	"fmt"

	"golang.org/x/sys/unix"
)

// filter is the packet filter in a bridge's namespace. It is an nf_tables table with a set of
// (input port, output port) pairs and a rule that drops frames whose pair is in the set. The kernel
// must support the bridge family, nft_meta and nft_lookup, as Debian's does. The nft tool is not
// used.
type filter struct{ *netlink }

// Names of the filter's objects. They are private to the bridge's namespace.
const (
	filterTable = "links"
	filterSet   = "cut"
	filterChain = "forward"
	filterSetID = 1
)

// Constants that package unix lacks, from linux/netfilter.h, netfilter_bridge.h and
// netfilter/nf_tables.h.
const (
	familyBridge          = 7
	hookForward           = 2
	verdictDrop           = 0
	register32            = 8 // NFT_REG32_00, the first 4 bytes of the 16-byte NFT_REG_1
	pairBytes             = 8
	maxElementsPerMessage = 1000 // an attribute's length has only 16 bits
)

// openFilter creates a filter that drops nothing in the calling thread's namespace.
func openFilter() (*filter, error) {
	n, err := openNetlink(unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, fmt.Errorf("open a netfilter socket: %w", err)
	}
	f := &filter{n}
	table := f.newChange(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE)
	table.str(unix.NFTA_TABLE_NAME, filterTable)
	set := f.newChange(unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE)
	set.str(unix.NFTA_SET_TABLE, filterTable)
	set.str(unix.NFTA_SET_NAME, filterSet)
	set.network(unix.NFTA_SET_FLAGS, 0)
	set.network(unix.NFTA_SET_KEY_LEN, pairBytes)
	set.network(unix.NFTA_SET_ID, filterSetID)
	chain := f.newChange(unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE)
	chain.str(unix.NFTA_CHAIN_TABLE, filterTable)
	chain.str(unix.NFTA_CHAIN_NAME, filterChain)
	chain.nest(unix.NFTA_CHAIN_HOOK, func() {
		chain.network(unix.NFTA_HOOK_HOOKNUM, hookForward)
		chain.network(unix.NFTA_HOOK_PRIORITY, 0)
	})
	chain.str(unix.NFTA_CHAIN_TYPE, "filter")
	if err := f.commit(table, set, chain, f.rule()); err != nil {
		_ = f.close()
		return nil, fmt.Errorf("create the bridge filter table: %w", err)
	}
	return f, nil
}

// rule returns the message that creates the drop rule.
func (f *filter) rule() *message {
	m := f.newChange(unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND)
	m.str(unix.NFTA_RULE_TABLE, filterTable)
	m.str(unix.NFTA_RULE_CHAIN, filterChain)
	expression := func(name string, data func()) {
		m.nest(unix.NFTA_LIST_ELEM, func() {
			m.str(unix.NFTA_EXPR_NAME, name)
			m.nest(unix.NFTA_EXPR_DATA, data)
		})
	}
	m.nest(unix.NFTA_RULE_EXPRESSIONS, func() {
		for i, key := range []uint32{unix.NFT_META_IIF, unix.NFT_META_OIF} {
			expression("meta", func() {
				m.network(unix.NFTA_META_DREG, register32+uint32(i))
				m.network(unix.NFTA_META_KEY, key)
			})
		}
		expression("lookup", func() {
			m.str(unix.NFTA_LOOKUP_SET, filterSet)
			m.network(unix.NFTA_LOOKUP_SREG, unix.NFT_REG_1)
			m.network(unix.NFTA_LOOKUP_SET_ID, filterSetID)
		})
		expression("immediate", func() {
			m.network(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT)
			m.nest(unix.NFTA_IMMEDIATE_DATA, func() {
				m.nest(unix.NFTA_DATA_VERDICT, func() { m.network(unix.NFTA_VERDICT_CODE, verdictDrop) })
			})
		})
	})
	return m
}

// set atomically replaces the cut links. Each is a pair of source and destination port.
func (f *filter) set(cut [][2]uint32) error {
	elements := func(kind uint16, flags uint16) *message {
		m := f.newChange(kind, flags)
		m.str(unix.NFTA_SET_ELEM_LIST_TABLE, filterTable)
		m.str(unix.NFTA_SET_ELEM_LIST_SET, filterSet)
		return m
	}
	list := []*message{elements(unix.NFT_MSG_DELSETELEM, 0)} // flush the set
	for len(cut) > 0 {
		n := min(len(cut), maxElementsPerMessage)
		m := elements(unix.NFT_MSG_NEWSETELEM, unix.NLM_F_CREATE)
		m.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS, func() {
			for _, pair := range cut[:n] {
				key := binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(nil, pair[0]), pair[1])
				m.nest(unix.NFTA_LIST_ELEM, func() {
					m.nest(unix.NFTA_SET_ELEM_KEY, func() { m.data(unix.NFTA_DATA_VALUE, key) })
				})
			}
		})
		list, cut = append(list, m), cut[n:]
	}
	return f.commit(list...)
}

// newChange starts an nf_tables message.
func (f *filter) newChange(kind, flags uint16) *message {
	return f.newMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, flags|unix.NLM_F_ACK, []byte{familyBridge, unix.NFNETLINK_V0, 0, 0})
}

// commit applies changes as one transaction.
func (f *filter) commit(changes ...*message) error {
	frame := func(kind uint16) *message {
		return f.newMessage(kind, 0, []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES})
	}
	last := changes[len(changes)-1].seq
	all := append([]*message{frame(unix.NFNL_MSG_BATCH_BEGIN)}, changes...)
	return f.send(last, append(all, frame(unix.NFNL_MSG_BATCH_END))...)
}
