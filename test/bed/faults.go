package bed

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// path is the way of packets from one host to another; the way back is another one.
type path struct{ from, to *Host }

// fault is what happens on a path; the zero value is a good one.
type fault struct {
	cut  bool
	loss int // percent
	rate int // KiB a second

	delay, jitter time.Duration
}

// Cut drops all that goes from these hosts to those, and nothing that comes back: what needs an
// answer does not get one.
func (b *Bed) Cut(from, to []*Host) {
	b.t.Helper()
	b.note("cut %s > %s", names(from), names(to))
	b.change(from, to, func(f *fault) { f.cut = true })
}

// CutOnly cuts the paths for which isCut returns true, and mends all other cuts. Other faults stay.
// The hosts change in parallel, so that all paths of a large cut change at nearly the same moment.
func (b *Bed) CutOnly(isCut func(from, to *Host) bool) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	var changed []*Host
	for _, to := range b.all {
		var from []*Host
		isChanged := false
		for _, h := range b.all {
			f, cut := b.faults[path{h, to}], h != to && isCut(h, to)
			isChanged, f.cut = isChanged || f.cut != cut, cut
			if b.faults[path{h, to}] = f; cut {
				from = append(from, h)
			}
		}
		if isChanged {
			b.note("cut only [%s] > %s", names(from), to.Name)
			changed = append(changed, to)
		}
	}
	b.apply(changed)
}

// Partition cuts each of the sets off from the others, both ways. Hosts in no set reach all.
func (b *Bed) Partition(sets ...[]*Host) {
	b.t.Helper()
	for i := range sets {
		for j := range sets {
			if i != j {
				b.Cut(sets[i], sets[j])
			}
		}
	}
}

// Isolate cuts each of the hosts off from all others, both ways.
func (b *Bed) Isolate(hosts ...*Host) {
	b.t.Helper()
	for _, h := range hosts {
		b.Partition([]*Host{h}, b.Others(h))
	}
}

// Lose loses so many percent of the packets from these hosts to those. Which ones the kernel draws.
func (b *Bed) Lose(percent int, from, to []*Host) {
	b.t.Helper()
	b.note("lose %d%% of %s > %s", percent, names(from), names(to))
	b.change(from, to, func(f *fault) { f.loss = percent })
}

// Limit drops what goes from each of these hosts to each of those beyond so many KiB a second, and
// a burst of as many and 128.
func (b *Bed) Limit(kib int, from, to []*Host) {
	b.t.Helper()
	b.note("limit %s > %s to %d KiB/s", names(from), names(to), kib)
	b.change(from, to, func(f *fault) { f.rate = kib })
}

// Heal makes all paths good again. Daemons and disks stay as they are.
func (b *Bed) Heal() {
	b.t.Helper()
	b.note("heal")
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := range b.faults {
		delete(b.faults, p)
	}
	b.apply(b.all)
	b.relay(b.all)
}

// Others returns all hosts but these.
func (b *Bed) Others(but ...*Host) []*Host {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.all), func(h *Host) bool { return slices.Contains(but, h) })
}

func names(hosts []*Host) string {
	var all []string
	for _, h := range hosts {
		all = append(all, h.Name)
	}
	return strings.Join(all, ",")
}

func (b *Bed) change(from, to []*Host, change func(*fault)) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range from {
		for _, h := range to {
			if f != h {
				changed := b.faults[path{f, h}]
				change(&changed)
				b.faults[path{f, h}] = changed
			}
		}
	}
	b.apply(to)
	b.relay(from)
}

// apply writes the rules of hosts. They stand where packets arrive: the sender does not learn that
// they are dropped, as on a real network. b.mu is held.
func (b *Bed) apply(hosts []*Host) {
	b.t.Helper()
	b.parallel(len(hosts), func(i int) error {
		h := hosts[i]
		var rules []string
		for _, from := range b.all {
			f := b.faults[path{from, h}]
			sources := []string{"ip saddr " + from.IP}
			if from.IP6 != "" {
				sources = append(sources, "ip6 saddr "+from.IP6)
			}
			for _, source := range sources {
				if f.cut {
					rules = append(rules, source+" counter drop")
				}
				if f.loss > 0 {
					rules = append(rules, dropLost(source, f.loss))
				}
				if f.rate > 0 {
					rules = append(rules, dropBeyond(source, f.rate))
				}
			}
		}
		if _, err := h.ns.run(table(rules), "nft", "-f", "-"); err != nil {
			return fmt.Errorf("changing the rules of %s: %w", h.Name, err)
		}
		return nil
	})
}

func dropLost(from string, percent int) string {
	return fmt.Sprintf("%s numgen random mod 100 < %d counter drop", from, percent)
}

// The burst of 128 KiB, which the kernel adds to that of a second, holds two packets of the largest
// size that veths pass on whole.
func dropBeyond(from string, kib int) string {
	return fmt.Sprintf("%s limit rate over %d kbytes/second burst 128 kbytes counter drop", from, kib)
}

// table replaces all rules at once.
func table(rules []string) string {
	return "table inet bed\ndelete table inet bed\ntable inet bed {\nchain arriving {\ntype filter hook input priority -300; policy accept;\n" +
		strings.Join(rules, "\n") + "\n}\n}\n"
}

// SwitchMTU sets the largest packet, in bytes, that the network carries to and from these hosts.
func (b *Bed) SwitchMTU(bytes int, hosts ...*Host) {
	b.t.Helper()
	b.note("MTU %d of the network at %s", bytes, names(hosts))
	for _, h := range hosts {
		if out, err := b.wire.run("", "ip", "link", "set", h.port, "mtu", strconv.Itoa(bytes)); err != nil {
			b.t.Fatalf("changing the MTU of the network at %s: %v\n%s", h.Name, err, out)
		}
	}
}

// MTU sets the largest packet, in bytes, that these hosts send. Others keep theirs, and so does the
// network: what is larger is lost on its way to them.
func (b *Bed) MTU(bytes int, hosts ...*Host) {
	b.t.Helper()
	b.note("MTU %d of %s", bytes, names(hosts))
	for _, h := range hosts {
		if out, err := h.Run("ip", "link", "set", "eth0", "mtu", strconv.Itoa(bytes)); err != nil {
			b.t.Fatalf("changing the MTU of %s: %v\n%s", h.Name, err, out)
		}
	}
}

// KillPart ends by SIGKILL the processes of the host that the daemon runs beside itself, from the
// same program, with that hidden verb.
func (h *Host) KillPart(verb string) { h.b.t.Helper(); h.SignalPart(verb, syscall.SIGKILL) }

// SignalPart is like KillPart, with any signal.
func (h *Host) SignalPart(verb string, s syscall.Signal) {
	h.b.t.Helper()
	h.b.note("%s to %s of %s", s, verb, h.Name)
	reached := 0
	for _, pid := range h.Processes("warden\x00" + verb + "\x00") {
		if _, err := h.Run("kill", fmt.Sprintf("-%d", s), pid); err == nil {
			reached++
		}
	}
	if reached == 0 {
		h.b.t.Fatalf("%s runs no %s", h.Name, verb)
	}
}

// Processes returns the IDs, in the host, of the processes whose command line begins with prefix.
// A zero byte ends each argument.
func (h *Host) Processes(prefix string) (pids []string) {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*/cmdline"))
	for _, path := range found {
		if b, err := os.ReadFile(path); err == nil && strings.HasPrefix(string(b), prefix) {
			pids = append(pids, filepath.Base(filepath.Dir(path)))
		}
	}
	return pids
}

// FlushRules removes all rules of the host's packet filter, those of the daemon and of a Docker
// Engine too, as the restart of a firewall does.
func (h *Host) FlushRules() {
	h.b.t.Helper()
	h.ReloadFirewall("")
}

// ReloadFirewall replaces the host's rules with a ruleset in one step, as nftables.service does.
func (h *Host) ReloadFirewall(ruleset string) {
	h.b.t.Helper()
	h.b.note("flush the rules of %s", h.Name)
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	if _, err := h.ns.run("flush ruleset\n"+ruleset, "nft", "-f", "-"); err != nil {
		h.b.t.Fatal(err)
	}
	h.b.apply([]*Host{h}) // the bed's own
}

const ballast = "ballast"

// Fill fills the disk of a host WithDisk to its last byte.
func (h *Host) Fill() {
	h.b.t.Helper()
	if h.diskSize == 0 {
		h.b.t.Fatalf("%s has no disk of its own", h.Name)
	}
	h.b.note("fill %s", h.Name)
	f, err := os.OpenFile(filepath.Join(h.State(), ballast), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		h.b.t.Fatal(err)
	}
	defer f.Close()
	if _, err := io.Copy(f, zeros{}); !errors.Is(err, syscall.ENOSPC) {
		h.b.t.Fatalf("filling the disk of %s: %v", h.Name, err)
	}
}

// Free undoes Fill.
func (h *Host) Free() {
	h.b.t.Helper()
	h.b.note("free %s", h.Name)
	if err := os.Remove(filepath.Join(h.State(), ballast)); err != nil {
		h.b.t.Fatal(err)
	}
}

// zeros reads as zeros without end.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
