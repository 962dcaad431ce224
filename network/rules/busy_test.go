package rules

import (
	"context"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// TestMendBesideABusyFirewall checks that Mend reports no error while another program keeps
// changing its own rules, although each such change interrupts Warden's reading of the ruleset.
func TestMendBesideABusyFirewall(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	var other *nftables.Conn
	within(t, l.at["b"], func() (err error) {
		other, err = nftables.New(nftables.AsLasting())
		return err
	})
	defer other.CloseLasting()
	// The kernel can interrupt a dump only between two pieces, so the ruleset must fill many.
	theirs := other.AddTable(&nftables.Table{Name: "theirs", Family: table.Family})
	long := other.AddChain(&nftables.Chain{Name: "long", Table: theirs})
	for range 20 {
		for range 50 {
			other.AddRule(&nftables.Rule{Table: theirs, Chain: long, Exprs: []expr.Any{&expr.Counter{}}})
		}
		must(t, other.Flush())
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			other.AddRule(&nftables.Rule{Table: theirs, Chain: long, Exprs: []expr.Any{&expr.Counter{}}})
			err = other.Flush()
			<-time.After(2 * time.Millisecond)
		}
		ended <- err
	}()
	for range 10 {
		if found, err := l.hosts["b"].Mend(t.Context()); err != nil || len(found) > 0 {
			t.Errorf("Mend() = %v, %v", found, err)
		}
	}
	stop()
	must(t, <-ended)
	l.try("a1", both, "10.192.2.2:8080", "b1 sees 10.192.1.2")
}
