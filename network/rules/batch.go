package rules

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"warden/internal/hostprog"
)

// A batch is one nftables transaction, encoded as netlink messages. With 100,000 tasks a batch has
// about 20 MB, so each element is encoded once, directly into the buffer. The library
// github.com/google/nftables is used only for expressions, because it copies each element several
// times and does not support owned tables.
type batch struct {
	b []byte
}

// perMessage is the number of set elements in one message. A netlink attribute holds at most 64
// KiB.
const perMessage = 400

// These are flags of an nftables table.
const (
	// tableOwner allows only the socket that created the table to change it, so the table survives
	// a flush of the ruleset. It needs Linux 5.12.
	tableOwner = 2
	// tablePersist keeps an owned table after its socket is closed. It needs Linux 6.9.
	tablePersist = 4
)

func newBatch() *batch {
	t := &batch{}
	t.header(unix.NFNL_MSG_BATCH_BEGIN, 0, unix.AF_UNSPEC, unix.NFNL_SUBSYS_NFTABLES)
	return t
}

// newBatchAt returns a batch that the kernel rejects with ERESTART if the ruleset has changed since
// the given generation.
func newBatchAt(generation uint32) *batch {
	t := newBatch()
	t.number(unix.NFNL_BATCH_GENID, generation)
	binary.NativeEndian.PutUint32(t.b, uint32(len(t.b)))
	return t
}

// header starts a message and returns its offset in the buffer.
func (t *batch) header(kind uint16, flags uint16, family byte, resource uint16) int {
	at := len(t.b)
	t.b = append(t.b, make([]byte, 4)...)
	t.b = binary.NativeEndian.AppendUint16(t.b, kind)
	t.b = binary.NativeEndian.AppendUint16(t.b, unix.NLM_F_REQUEST|flags)
	t.b = append(t.b, make([]byte, 8)...) // the sequence number and the port
	t.b = append(t.b, family, unix.NFNETLINK_V0, byte(resource>>8), byte(resource))
	binary.NativeEndian.PutUint32(t.b[at:], uint32(len(t.b)-at))
	return at
}

// message appends an nftables message. It calls write to append the message's attributes.
func (t *batch) message(kind, flags uint16, table *nftables.Table, write func()) {
	at := t.header(unix.NFNL_SUBSYS_NFTABLES<<8|kind, flags, byte(table.Family), 0)
	write()
	binary.NativeEndian.PutUint32(t.b[at:], uint32(len(t.b)-at))
}

func (t *batch) attribute(kind uint16, data []byte) {
	t.nest(kind, func() { t.b = append(t.b, data...) })
}

func (t *batch) text(kind uint16, s string) {
	t.nest(kind, func() { t.b = append(append(t.b, s...), 0) })
}

func (t *batch) number(kind uint16, n uint32) {
	t.nest(kind, func() { t.b = binary.BigEndian.AppendUint32(t.b, n) })
}

// nest appends an attribute. It calls write to append the attribute's content.
func (t *batch) nest(kind uint16, write func()) {
	at := len(t.b)
	t.b = append(t.b, 0, 0)
	t.b = binary.NativeEndian.AppendUint16(t.b, kind)
	write()
	binary.NativeEndian.PutUint16(t.b[at:], uint16(len(t.b)-at))
	for len(t.b)%4 != 0 {
		t.b = append(t.b, 0)
	}
}

const nested = unix.NLA_F_NESTED

// replace creates an empty table, after deleting any existing table of the same name.
func (t *batch) replace(table *nftables.Table, flags uint32) {
	name := func() { t.text(unix.NFTA_TABLE_NAME, table.Name) }
	// Create the table first, because deleting a table that does not exist is an error.
	t.message(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, table, name)
	t.message(unix.NFT_MSG_DELTABLE, 0, table, name)
	t.message(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, table, func() {
		name()
		t.number(unix.NFTA_TABLE_FLAGS, flags)
	})
}

func (t *batch) chain(table *nftables.Table, c *nftables.Chain) {
	t.message(unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE, table, func() {
		t.text(unix.NFTA_CHAIN_TABLE, table.Name)
		t.text(unix.NFTA_CHAIN_NAME, c.Name)
		if c.Hooknum == nil {
			return
		}
		t.nest(unix.NFTA_CHAIN_HOOK|nested, func() {
			t.number(unix.NFTA_HOOK_HOOKNUM, uint32(*c.Hooknum))
			t.number(unix.NFTA_HOOK_PRIORITY, uint32(*c.Priority))
			if c.Device != "" {
				t.text(unix.NFTA_HOOK_DEV, c.Device)
			}
		})
		t.text(unix.NFTA_CHAIN_TYPE, string(c.Type))
	})
}

// rule adds a rule at the end of a chain.
func (t *batch) rule(table *nftables.Table, chain string, all exprs) error {
	return t.ruleBefore(table, chain, 0, nil, all)
}

// ruleBefore inserts a rule before the rule with the given handle, or at the end of the chain if
// handle is 0.
func (t *batch) ruleBefore(table *nftables.Table, chain string, handle uint64, userData []byte, all exprs) (err error) {
	flags := uint16(unix.NLM_F_CREATE)
	if handle == 0 {
		flags |= unix.NLM_F_APPEND
	}
	t.message(unix.NFT_MSG_NEWRULE, flags, table, func() {
		t.text(unix.NFTA_RULE_TABLE, table.Name)
		t.text(unix.NFTA_RULE_CHAIN, chain)
		if handle != 0 {
			t.attribute(unix.NFTA_RULE_POSITION, binary.BigEndian.AppendUint64(nil, handle))
		}
		if userData != nil {
			t.attribute(unix.NFTA_RULE_USERDATA, userData)
		}
		t.nest(unix.NFTA_RULE_EXPRESSIONS|nested, func() {
			for _, e := range all {
				if c, ok := e.(*expr.Ct); ok && c.Key == expr.CtKeyZONE {
					t.zone(c.Register)
					continue
				}
				b, failed := expr.Marshal(byte(table.Family), e)
				err = errors.Join(err, failed)
				t.attribute(unix.NFTA_LIST_ELEM|nested, b)
			}
		})
	})
	return err
}

// zone appends an expression that sets the conntrack zone for the original direction only. The
// library can set the zone only for both directions.
func (t *batch) zone(register uint32) {
	t.nest(unix.NFTA_LIST_ELEM|nested, func() {
		t.text(unix.NFTA_EXPR_NAME, "ct")
		t.nest(unix.NFTA_EXPR_DATA|nested, func() {
			t.number(unix.NFTA_CT_KEY, uint32(expr.CtKeyZONE))
			t.number(unix.NFTA_CT_SREG, register)
			t.attribute(unix.NFTA_CT_DIRECTION, []byte{original})
		})
	})
}

// set adds an empty set.
func (t *batch) set(s *set) {
	keys, table := datatype(s.key), s.family.table()
	t.message(unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, table, func() {
		t.text(unix.NFTA_SET_TABLE, table.Name)
		t.text(unix.NFTA_SET_NAME, s.name)
		t.number(unix.NFTA_SET_ID, uint32(s.family)*setsCount+uint32(s.id)+1) // unique in the batch
		t.number(unix.NFTA_SET_KEY_TYPE, keys.GetNFTMagic())
		t.number(unix.NFTA_SET_KEY_LEN, keys.Bytes)
		var flags uint32
		if s.isRanges {
			flags |= unix.NFT_SET_INTERVAL
		}
		if s.hasEnds {
			flags |= unix.NFT_SET_INTERVAL | nftables.NFT_SET_CONCAT
			t.nest(unix.NFTA_SET_DESC|nested, func() { t.fieldLengths(s.key) })
		}
		if s.value != nil {
			flags |= unix.NFT_SET_MAP
			values := datatype(s.value)
			magic := values.GetNFTMagic()
			if s.chain != nil {
				magic = unix.NFT_DATA_VERDICT
			}
			t.number(unix.NFTA_SET_DATA_TYPE, magic)
			t.number(unix.NFTA_SET_DATA_LEN, values.Bytes)
		}
		t.number(unix.NFTA_SET_FLAGS, flags)
		t.attribute(unix.NFTA_SET_USERDATA, s.declaration())
	})
}

// fieldLengths appends the length in bytes of each part of a key.
func (t *batch) fieldLengths(kinds []kind) {
	t.nest(nftables.NFTA_SET_DESC_CONCAT|nested, func() {
		for _, k := range kinds {
			t.nest(unix.NFTA_LIST_ELEM|nested, func() { t.number(attributeFieldLength, types[k].Bytes) })
		}
	})
}

// attributeFieldLength is NFTA_SET_FIELD_LEN, which package unix lacks.
const attributeFieldLength = 1

// flush deletes all elements of a set.
func (t *batch) flush(s *set) {
	table := s.family.table()
	t.message(unix.NFT_MSG_DELSETELEM, 0, table, func() {
		t.text(unix.NFTA_SET_ELEM_LIST_TABLE, table.Name)
		t.text(unix.NFTA_SET_ELEM_LIST_SET, s.name)
	})
}

// element is an element of a set or map. Only maps and sets with hasEnds use its value.
type element struct {
	key   key
	value value
}

// elements adds elements to a set or deletes them, depending on the message type kind.
func (t *batch) elements(kind uint16, s *set, all []element) {
	t.list(kind, s, len(all), func(i int) { t.element(kind, s, &all[i]) })
}

// list appends the messages for n elements. It calls write to append the attributes of each.
func (t *batch) list(kind uint16, s *set, n int, write func(i int)) {
	table := s.family.table()
	for first := 0; first < n; first += perMessage {
		t.message(kind, unix.NLM_F_CREATE, table, func() {
			t.text(unix.NFTA_SET_ELEM_LIST_TABLE, table.Name)
			t.text(unix.NFTA_SET_ELEM_LIST_SET, s.name)
			t.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS|nested, func() {
				for i := first; i < min(first+perMessage, n); i++ {
					t.nest(unix.NFTA_LIST_ELEM|nested, func() { write(i) })
				}
			})
		})
	}
}

func (t *batch) element(kind uint16, s *set, e *element) {
	if s.isRanges && e.key[1] == 1 {
		t.number(unix.NFTA_SET_ELEM_FLAGS, unix.NFT_SET_ELEM_INTERVAL_END)
	}
	t.nest(unix.NFTA_SET_ELEM_KEY|nested, func() {
		t.nest(unix.NFTA_DATA_VALUE, func() { t.b = encode(t.b, s.key, e.key[:]) })
	})
	if s.hasEnds {
		t.nest(nftables.NFTA_SET_ELEM_KEY_END|nested, func() {
			t.nest(unix.NFTA_DATA_VALUE, func() { t.b = encode(t.b, s.key, []uint32{e.value[0], e.key[1], e.value[1]}) })
		})
	}
	if s.value == nil || kind == unix.NFT_MSG_DELSETELEM {
		return
	}
	t.nest(unix.NFTA_SET_ELEM_DATA|nested, func() {
		if s.chain == nil {
			t.nest(unix.NFTA_DATA_VALUE, func() { t.b = encode(t.b, s.value, e.value[:]) })
			return
		}
		t.nest(unix.NFTA_DATA_VERDICT|nested, func() {
			jump := int32(expr.VerdictGoto)
			t.number(unix.NFTA_VERDICT_CODE, uint32(jump))
			t.text(unix.NFTA_VERDICT_CHAIN, s.chain(int(e.value[0])))
		})
	})
}

// openSocket opens a netlink socket for batches in the calling thread's network namespace.
func openSocket() (int, error) {
	s, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return 0, err
	}
	// A batch has to fit into the send buffer. Only the host's own root may exceed
	// net.core.wmem_max; in a user namespace the socket gets as much as that limit allows.
	const size = 1<<30 - 1
	if err = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, size); errors.Is(err, unix.EPERM) {
		err = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_SNDBUF, size)
	}
	if err = errors.Join(err, unix.Bind(s, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})); err != nil {
		unix.Close(s)
		return 0, err
	}
	return s, nil
}

// send commits the batch atomically: the kernel applies all of it, or none of it and send returns
// an error. The changes are in effect when send returns.
func (t *batch) send(socket int) error {
	t.header(unix.NFNL_MSG_BATCH_END, 0, unix.AF_UNSPEC, unix.NFNL_SUBSYS_NFTABLES)
	return t.pass(socket, 0)
}

// pass sends the messages to the kernel and returns the first error that it reports, ignoring the
// error number fine. It reads all replies, so that none are left for the next batch.
func (t *batch) pass(socket int, fine syscall.Errno) error {
	err := unix.Sendto(socket, t.b, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
	if errors.Is(err, unix.EMSGSIZE) {
		return fmt.Errorf("%d bytes of rules exceed the send buffer; on the host, run `%s -w net.core.wmem_max=%d`: %w",
			len(t.b), hostprog.InAnyShell("sysctl"), 2*len(t.b), err)
	}
	if err != nil {
		return err
	}
	var failed, lost error
	for b := make([]byte, 8<<10); ; {
		n, _, err := unix.Recvfrom(socket, b, unix.MSG_DONTWAIT)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return cmp.Or(failed, lost)
		case errors.Is(err, unix.ENOBUFS):
			// When the kernel rejects a table, it also rejects each message for that table, and the
			// replies can overflow the socket. The overflow is reported first, but the earliest
			// replies, which name the cause, can still be read.
			lost = err
			continue
		case err != nil:
			return errors.Join(failed, err)
		}
		// Each error reply is a datagram with a header, the error number, and the rejected message.
		// The end of a long message does not fit into b, and is not needed.
		if failed != nil || n < 2*unix.SizeofNlMsghdr+4 || binary.NativeEndian.Uint16(b[4:]) != unix.NLMSG_ERROR {
			continue
		}
		refusal := b[unix.SizeofNlMsghdr:]
		if number := syscall.Errno(-int32(binary.NativeEndian.Uint32(refusal))); number != 0 && number != fine {
			failed = fmt.Errorf("message of type %#x: %w", binary.NativeEndian.Uint16(refusal[8:]), number)
		}
	}
}
