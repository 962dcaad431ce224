package names

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"warden/internal/network/servicehost"
)

// verdict says how to answer a query. If both fields are nil, the query is dropped.
type verdict struct {
	answer  []byte   // the response to send, or nil
	outside *dns.Msg // the query to forward to upstream resolvers, or nil
}

// judge decides how to answer a query of the task. room is the maximum size of the answer in bytes,
// unless the query allows more with EDNS.
func (t *client) judge(query []byte, room int) verdict {
	var q dns.Msg
	if err := q.Unpack(query); err != nil {
		if len(query) < 12 || q.Response {
			return verdict{}
		}
		q = dns.Msg{MsgHdr: q.MsgHdr}
		return refuse(&q, dns.RcodeFormatError)
	}
	opt := q.IsEdns0()
	switch {
	case q.Response: // Answering a response could make two servers answer each other forever.
		return verdict{}
	case q.Opcode != dns.OpcodeQuery:
		return refuse(&q, dns.RcodeNotImplemented)
	case len(q.Question) != 1:
		return refuse(&q, dns.RcodeFormatError)
	case opt != nil && opt.Version() != 0:
		return refuse(&q, dns.RcodeBadVers)
	case q.Question[0].Qclass != dns.ClassINET:
		return refuse(&q, dns.RcodeRefused)
	}
	if opt != nil && room < dns.MaxMsgSize {
		room = min(max(int(opt.UDPSize()), room), datagramMax)
	}
	ask := q.Question[0]
	name := strings.ToLower(strings.TrimSuffix(ask.Name, "."))
	// overhead is the size of a message with EDNS, without the question's name. record is the size
	// of one address record.
	const overhead, record = 12 + 4 + 11, 16
	most := (room - overhead - len(ask.Name) - 1) / record

	t.server.knowing.RLock()
	defer t.server.knowing.RUnlock()
	x := &t.server.index
	found, known := x.lookup(t.Service, t.Networks, name, most+1)
	// A task's own names lead to that task alone, even while its slot has a second task.
	if isOwn := name == t.Host || (name == t.SlotName && name != ""); isOwn && t.Address.IsValid() {
		found, known = []netip.Addr{t.Address}, true
	}
	if known {
		r := reply(&q)
		if ask.Qtype == dns.TypeA || ask.Qtype == dns.TypeANY {
			r.Truncated = len(found) > most
			for _, a := range found[:min(len(found), most)] {
				r.Answer = append(r.Answer, &dns.A{Hdr: header(ask.Name, dns.TypeA), A: a.AsSlice()})
			}
		}
		return pack(r)
	}
	if a, ok := backwards(name); ok {
		owner := x.owner(t.Networks, a)
		if a == t.Address && owner == "" {
			owner = t.Host
		}
		if owner != "" {
			r := reply(&q)
			if ask.Qtype == dns.TypePTR || ask.Qtype == dns.TypeANY {
				r.Answer = []dns.RR{&dns.PTR{Hdr: header(ask.Name, dns.TypePTR), Ptr: owner + "."}}
			}
			return pack(r)
		}
		if x.ours(a) {
			return refuse(&q, dns.RcodeNameError)
		}
	}
	if x.closed(t.Networks) {
		return refuse(&q, dns.RcodeRefused)
	}
	if is := t.server.isReserved; servicehost.Reserved(name) || is != nil && is(name, t.Networks, t.Searches) {
		return refuse(&q, dns.RcodeNameError)
	}
	return verdict{outside: &q}
}

func header(name string, kind uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET}
}

// reply returns an empty answer to q.
func reply(q *dns.Msg) *dns.Msg {
	r := new(dns.Msg).SetReply(q)
	r.RecursionAvailable, r.Compress = true, true
	if opt := q.IsEdns0(); opt != nil {
		r.SetEdns0(datagramMax, opt.Do())
	}
	return r
}

func refuse(q *dns.Msg, code int) verdict {
	r := reply(q)
	r.Rcode = code
	return pack(r)
}

func pack(r *dns.Msg) verdict {
	b, err := r.Pack()
	if err != nil { // cannot happen, because a name that was unpacked can be packed
		return verdict{}
	}
	return verdict{answer: b}
}

// backwards returns the IPv4 address in a reverse-lookup name such as 1.2.0.192.in-addr.arpa.
func backwards(name string) (netip.Addr, bool) {
	name, ok := strings.CutSuffix(name, ".in-addr.arpa")
	parts := strings.Split(name, ".")
	if !ok || len(parts) != 4 {
		return netip.Addr{}, false
	}
	slices.Reverse(parts)
	a, err := netip.ParseAddr(strings.Join(parts, "."))
	return a, err == nil && a.Is4()
}
