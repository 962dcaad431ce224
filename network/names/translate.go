package names

import (
	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// translate does the work of redirect with NAT. Newer kernels refuse to rewrite packets in a
// network namespace that belongs to a task's user namespace. NAT is the second choice, because it
// makes the kernel track every connection of the task.
func translate(port uint16) error {
	c, err := nftables.New()
	if err != nil {
		return err
	}
	table := replaceTable(c)
	chain := c.AddChain(&nftables.Chain{
		Name: "output", Table: table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityNATDest,
	})
	const destinationIP, destinationPort = 16, 2 // offsets in the headers
	for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: append(match(protocol, destinationIP, destinationPort, portAsked),
			&expr.Immediate{Register: 1, Data: serverIP},
			&expr.Immediate{Register: 2, Data: binaryutil.BigEndian.PutUint16(port)},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
		)})
	}
	return c.Flush()
}
