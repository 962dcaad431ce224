package netshare

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden/taskspec"
)

// reach returns an error if the share's server is silent. The kernel sets up one NFS or CIFS
// connection at a time, so a mount from a silent server would hold up the mounts from all others.
func reach(s *taskspec.Share, addr netip.Addr) error {
	greeting := nfsNull()
	if s.Type == taskspec.ShareCIFS {
		greeting = smbNegotiate()
	}
	return greet(netip.AddrPortFrom(addr, portOf(s)).String(), greeting, silenceMax)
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
