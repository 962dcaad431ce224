package dockerspec

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

func TestFindingsOfNetworksAndNodesQuoteTheClient(t *testing.T) {
	_, ofNetwork := ParseNetwork(&network.CreateRequest{Driver: "a\n", Options: map[string]string{"b\n": ""},
		IPAM: &network.IPAM{Config: []network.IPAMConfig{{}, {Gateway: netip.MustParseAddr("10.0.0.1")}}}}, Options{})
	_, ofNode := ParseNode(&swarm.NodeSpec{Role: "c\n", Annotations: swarm.Annotations{Labels: map[string]string{ZoneLabel: "d\n"}}},
		&api.Node{})
	got := append(ofNetwork, ofNode...).Err("").Error()
	for _, want := range []string{
		`Driver: all networks use the driver overlay, not "a\n";`,
		`Options: networks have no option "b\n";`,
		`IPAM.Config[1].Gateway: `,
		`Role: "c\n" is not a role;`,
		`Labels: the label warden.zone moves the node to a zone, and "d\n" is not the name of a zone;`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the refusals are %q, want %q in them", got, want)
		}
	}
}
