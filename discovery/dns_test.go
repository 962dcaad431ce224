package discovery

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	miekg "github.com/miekg/dns"

	"warden/test/testcluster"
)

// nameServer serves the records over UDP and TCP until the test ends, and returns its address.
func nameServer(t *testing.T, records ...string) string {
	address := testcluster.Address(15353)
	handler := miekg.HandlerFunc(func(w miekg.ResponseWriter, query *miekg.Msg) {
		reply := new(miekg.Msg).SetRcode(query, miekg.RcodeNameError)
		reply.Authoritative = true
		for _, text := range records {
			if q := query.Question[0]; strings.HasPrefix(text, q.Name+" ") {
				reply.Rcode = miekg.RcodeSuccess
				if rr := must(miekg.NewRR(text)); rr.Header().Rrtype == q.Qtype {
					reply.Answer = append(reply.Answer, rr)
				}
			}
		}
		if w.LocalAddr().Network() == "udp" {
			reply.Truncate(miekg.MinMsgSize)
		}
		w.WriteMsg(reply)
	})
	var started sync.WaitGroup
	for _, s := range []*miekg.Server{{PacketConn: must(net.ListenPacket("udp", address))}, {Listener: must(net.Listen("tcp", address))}} {
		started.Add(1)
		s.Handler, s.NotifyStartedFunc = handler, started.Done
		go s.ActivateAndServe()
		t.Cleanup(func() { s.Shutdown() })
	}
	started.Wait()
	return address
}

// The DNS back end passes the conformance suite. It prefers SRV records unless the name has a port,
// and skips missing names and a server that is down.
func TestDNS(t *testing.T) {
	t.Parallel()
	conform(t, func(t *testing.T, addresses ...string) *Source {
		var records []string
		for i, text := range addresses {
			a, kind := netip.MustParseAddrPort(text), "A"
			if a.Addr().Is6() {
				kind = "AAAA"
			}
			records = append(records, fmt.Sprintf("_warden._tcp.a.test. SRV 0 0 %d m%d.test.", a.Port(), i), fmt.Sprintf("m%d.test. %s %s", i, kind, a.Addr()))
		}
		return source(t, "dns://"+nameServer(t, records...)+"/a.test", nil)
	})
	server := nameServer(t, "plain.test. A 192.0.2.1", "plain.test. AAAA 2001:db8::1", "m.test. A 192.0.2.2",
		"both.test. A 192.0.2.3", "both.test. SRV 0 0 7 m.test.", "_x._tcp.test. SRV 0 0 8 m.test.", "_x._tcp.test. SRV 0 0 8 gone.test.", "_no._tcp.test. SRV 0 0 0 .")
	for name, want := range map[string][]string{
		"plain.test": {"192.0.2.1:2377", "[2001:db8::1]:2377"}, "plain.test.:5": {"192.0.2.1:5", "[2001:db8::1]:5"},
		"both.test": {"192.0.2.2:7"}, "both.test:5": {"192.0.2.3:5"}, "_x._tcp.test": {"192.0.2.2:8"},
		"gone.test,m.test": {"192.0.2.2:2377"}, "gone.test": nil, "_no._tcp.test": nil,
	} {
		wantAddresses(t, source(t, "dns://"+server+"/"+name, nil), want...)
	}
	wantAddresses(t, source(t, "dns://"+testcluster.Address(15353)+","+server+"/m.test", nil), "192.0.2.2:2377")
}
