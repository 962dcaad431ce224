package rules

import (
	"slices"

	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// Operators save the whole ruleset with `nft list ruleset`, and load that text when the host boots.
// So nft must be able to parse its own listing of Warden's table. A plain number has no type name
// in nft, so a set that contains one is declared by expressions, as in `typeof ip daddr . numgen
// random mod 1`. nft keeps that declaration in the set's user data, which the kernel stores without
// reading it.

// These numbers are part of the format of the user data. See expression.h and proto.h of nftables.
const (
	nftPayload, nftMeta, nftConcat, nftNumgen = 7, 9, 13, 23 // kinds of expressions
	nftTransport, nftIP                       = 11, 12       // headers
	nftDport, nftDaddr                        = 2, 12        // their fields
	nftIP6, nftDaddr6                         = 13, 9
	nftHostOrder, nftNetworkOrder             = 1, 2
)

// samples holds an example expression for each kind of value. Each entry is the type of the
// expression, followed by its arguments.
var samples = map[kind][]uint32{
	kindAddress:  {nftPayload, nftIP, nftDaddr},        // ip daddr
	kindAddress6: {nftPayload, nftIP6, nftDaddr6},      // ip6 daddr
	kindProtocol: {nftMeta, unix.NFT_META_L4PROTO},     // meta l4proto
	kindPort:     {nftPayload, nftTransport, nftDport}, // th dport
	// numgen random mod 1
	kindNumber:  {nftNumgen, unix.NFT_NG_RANDOM, 1, 0},
	kindNetwork: {nftMeta, unix.NFT_META_PRIORITY},                                // meta priority
	kindBytes:   {nftPayload, 0, 0, unix.NFT_PAYLOAD_TRANSPORT_HEADER + 1, 0, 32}, // @th,0,32
}

// declaration returns the user data that tells nft how to print a set.
func (s *set) declaration() []byte {
	// Device indexes are really in host byte order. Declaring network order makes nft print them as
	// numbers instead of names. That is needed because nft refuses to load the name of a device
	// that does not exist yet.
	b := userdata.AppendUint32(nil, userdata.NFTNL_UDATA_SET_KEYBYTEORDER, nftNetworkOrder)
	if slices.Equal(s.value, []kind{kindNetwork}) {
		b = userdata.AppendUint32(b, userdata.NFTNL_UDATA_SET_DATABYTEORDER, nftHostOrder)
	}
	if !slices.Contains(s.key, kindNumber) && !slices.Contains(s.key, kindBytes) {
		return b
	}
	b = userdata.Append(b, userdata.NFTNL_UDATA_SET_KEY_TYPEOF, typeOf(s.key))
	if s.value != nil {
		b = userdata.Append(b, userdata.NFTNL_UDATA_SET_DATA_TYPEOF, typeOf(s.value))
	}
	return b
}

// typeOf encodes the expression for a key or a value.
func typeOf(kinds []kind) []byte {
	var arguments []byte
	expression := uint32(nftConcat)
	if len(kinds) == 1 {
		sample := samples[kinds[0]]
		expression = sample[0]
		for i, n := range sample[1:] {
			arguments = userdata.AppendUint32(arguments, userdata.Type(i), n)
		}
	} else {
		for i := range kinds {
			arguments = userdata.Append(arguments, userdata.Type(i), typeOf(kinds[i:i+1]))
		}
	}
	return userdata.Append(userdata.AppendUint32(nil, 0, expression), 1, arguments)
}
