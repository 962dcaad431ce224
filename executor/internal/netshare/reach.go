package netshare

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden/taskspec"
)

// reach returns the address of the share's server, unless that server is silent. The kernel sets up
// one NFS or CIFS connection at a time, so a mount from a silent server would hold up the mounts
// from all others.
func reach(s *taskspec.Share) (addr string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), silenceMax)
	defer cancel()
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", s.Server)
	if err != nil {
		return "", err
	}
	// As in Docker, an address of IPv4 comes first.
	wants4 := !strings.HasSuffix(s.Options["proto"], "6")
	addr = all[max(0, slices.IndexFunc(all, func(a netip.Addr) bool { return a.Unmap().Is4() == wants4 }))].Unmap().String()
	port, greeting := "2049", nfsNull()
	if s.Type == taskspec.ShareCIFS {
		port, greeting = "445", smbNegotiate()
	}
	return addr, greet(net.JoinHostPort(addr, cmp.Or(strings.TrimLeft(s.Options["port"], "0"), port)), greeting, silenceMax)
}

// greet returns an error if the server does not react to the greeting. A refusal is a reaction:
// the kernel may know another port.
func greet(address string, greeting []byte, patience time.Duration) error {
	deadline := time.Now().Add(patience)
	conn, err := (&net.Dialer{Deadline: deadline}).Dial("tcp", address)
	if err == nil {
		defer conn.Close()
		_ = conn.SetDeadline(deadline)
		_, _ = conn.Write(greeting)
		if _, err = conn.Read(make([]byte, 1024)); !os.IsTimeout(err) {
			return nil
		}
	}
	switch {
	case errors.Is(err, unix.ECONNREFUSED):
		return nil
	case os.IsTimeout(err):
		return fmt.Errorf("the server %s has not answered within %s", address, patience)
	}
	return err
}

// nfsNull returns a call of the procedure that does nothing (RFC 5531, sections 9 and 11). A server
// that lacks version 4 answers that, too.
func nfsNull() (call []byte) {
	const lastFragment, id, rpcVersion, program, version = 1 << 31, 1, 2, 100003, 4
	for _, word := range []uint32{lastFragment | 40, id, 0, rpcVersion, program, version, 0, 0, 0, 0, 0} {
		call = binary.BigEndian.AppendUint32(call, word)
	}
	return call
}

// smbNegotiate returns the first request of a connection, for the dialect 3.0 (MS-SMB2, sections
// 2.1, 2.2.1 and 2.2.3). A server that lacks this dialect answers, too.
func smbNegotiate() []byte {
	const headerBytes, bodyBytes = 64, 36
	header, body := make([]byte, headerBytes), make([]byte, bodyBytes)
	copy(header, []byte{0xfe, 'S', 'M', 'B', headerBytes})
	copy(body, []byte{bodyBytes, 0, 1, 0, 1}) // one dialect; signing is enabled
	return slices.Concat([]byte{0, 0, 0, headerBytes + bodyBytes + 2}, header, body, []byte{0, 3})
}
