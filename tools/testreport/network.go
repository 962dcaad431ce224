package main

import (
	"os"
	"syscall"
	"unsafe"
)

// lockDevice is the TUN device that tunnel.Lock opens.
const lockDevice = "wdlock"

// holdNetwork takes Warden's lock on the machine's network until release is called. The daemons of
// test/testcluster share that network. Without the lock, whichever of them came first would change
// the machine's firewall, and its test would take another path than in the next run.
//
// A failure is ignored: either another Warden daemon has the lock, or the tests cannot take it.
func holdNetwork() (release func()) {
	f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		return func() {}
	}
	request := struct { // struct ifreq in netdevice(7)
		name  [syscall.IFNAMSIZ]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TUN | syscall.IFF_NO_PI}
	copy(request.name[:], lockDevice)
	_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request)))
	return func() { f.Close() }
}
