package rules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// When another node has passed a client's connection on to this node, the replies leave through the
// VXLAN device and carry that node's number in their mark. A BPF program on the device copies the
// mark into the last four bytes of the destination MAC address. The program then clears the mark of
// every packet. Otherwise VXLAN would route its outer packet by the mark, and that route leads back
// into the device.
//
// An nftables chain could do the same, but a saved ruleset with such a chain would not load. Most
// kernels refuse a chain for a device that does not exist yet, and nft cannot parse the rule.

// egressName is the program's name in `tc filter show dev wdx0 egress`.
const egressName = "warden"

// instruction is struct bpf_insn of a little-endian machine; see passMark.
type instruction struct {
	code      uint8
	registers uint8 // the source in the upper four bits, the destination in the lower four
	offset    int16
	value     int32
}

func egressProgram() []instruction {
	const (
		load, store = unix.BPF_LDX | unix.BPF_MEM | unix.BPF_W, unix.BPF_STX | unix.BPF_MEM | unix.BPF_W
		set, move   = unix.BPF_ALU64 | unix.BPF_MOV | unix.BPF_K, unix.BPF_ALU64 | unix.BPF_MOV | unix.BPF_X
		mark        = 8 // the offset in struct __sk_buff
		storeBytes  = 9 // bpf_skb_store_bytes
		goOn        = -1
	)
	return []instruction{
		{move, 0x16, 0, 0},    // r6 = the packet
		{load, 0x62, mark, 0}, // r2 = the packet's mark
		{store, 0x2a, -4, 0},  // copy the mark to the stack
		{unix.BPF_ALU64 | unix.BPF_AND, 0x02, 0, markMask}, // r2 &= 0xff
		{unix.BPF_JMP | unix.BPF_JNE, 0x02, 6, markPassed}, // if r2 != 0xd7, skip the call
		{set, 0x02, 0, 2},  // destination: byte 2 of the frame
		{move, 0xa3, 0, 0}, // source: the copy on the stack
		{unix.BPF_ALU64 | unix.BPF_ADD, 0x03, 0, -4},
		{set, 0x04, 0, 4}, // length: four bytes
		{set, 0x05, 0, 0}, // no flags
		{unix.BPF_JMP | unix.BPF_CALL, 0, 0, storeBytes},
		{set, 0x02, 0, 0},
		{store, 0x26, mark, 0}, // clear the packet's mark
		{set, 0x00, 0, goOn},
		{unix.BPF_JMP | unix.BPF_EXIT, 0, 0, 0},
	}
}

// loadEgress hands the program to the kernel and returns its file descriptor.
func loadEgress() (int, error) {
	code, err := binary.Append(nil, binary.NativeEndian, egressProgram())
	if err != nil {
		return 0, err
	}
	license := []byte{0} // the program calls no helper that requires a license
	var pins runtime.Pinner
	defer pins.Unpin()
	pins.Pin(&code[0])
	pins.Pin(&license[0])
	attr := struct { // the beginning of union bpf_attr
		kind, count   uint32
		code, license uint64
	}{unix.BPF_PROG_TYPE_SCHED_CLS, uint32(len(code) / 8), uint64(uintptr(unsafe.Pointer(&code[0]))), uint64(uintptr(unsafe.Pointer(&license[0])))}
	for {
		fd, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_LOAD, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
		switch errno {
		case 0:
			return int(fd), nil
		case unix.EAGAIN: // a signal interrupted the verifier
		default:
			return 0, errno
		}
	}
}

// attachEgress attaches the BPF program to the VXLAN device in the calling thread's namespace. It
// returns false if the kernel does not support such programs, or does not allow this process to
// load one.
func attachEgress() (bool, error) {
	link, err := netlink.LinkByName(passing)
	if err != nil {
		return false, fmt.Errorf("device %s: %w", passing, err)
	}
	fd, err := loadEgress()
	if err == nil {
		defer unix.Close(fd)
		index := link.Attrs().Index
		queue := netlink.QdiscAttrs{LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}
		place := netlink.FilterAttrs{LinkIndex: index, Parent: netlink.HANDLE_MIN_EGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL}
		if err = ignore(netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: queue}), unix.EEXIST); err == nil {
			err = netlink.FilterReplace(&netlink.BpfFilter{FilterAttrs: place, Fd: fd, Name: egressName, DirectAction: true})
		}
	}
	if err := ignore(err, unix.EPERM, unix.EACCES, unix.ENOSYS, unix.EINVAL, unix.ENOENT, unix.EOPNOTSUPP); err != nil {
		return false, fmt.Errorf("attaching a program to %s: %w", passing, err)
	}
	return err == nil, nil
}

// mendEgress calls load if the BPF program is missing, for example because its device was
// recreated.
func (f *filter) mendEgress(load func() error) error {
	if f.isBlind {
		return nil
	}
	var all []netlink.Filter
	err := inside(f.netns, func() error {
		link, err := netlink.LinkByName(passing)
		if err == nil {
			all, err = netlink.FilterList(link, netlink.HANDLE_MIN_EGRESS)
		}
		return err
	})
	if errors.Is(err, netlink.ErrDumpInterrupted) || slices.ContainsFunc(all, func(f netlink.Filter) bool {
		program, ok := f.(*netlink.BpfFilter)
		return ok && program.Name == egressName
	}) {
		return nil
	}
	if err != nil {
		return err
	}
	return load()
}
