package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"warden"
	"warden/advertise"
	"warden/ca"
	"warden/internal/durable"
	"warden/internal/tcpport"
)

// addresses determines the address at which other nodes reach this node. Data that must survive a
// restart is stored with the node's identity.
type addresses struct {
	listenFlag, advertise string // Config.Listen and Config.Advertise
	// chosen is the listen address that the init or the join asked for, or nil. It takes the place
	// of listenFlag.
	chosen *atomic.Pointer[string]
	logger *slog.Logger
}

// host returns this host's interfaces, and the address and port that the daemon listens on.
func (a addresses) host() (advertise.Host, error) {
	interfaces, err := advertise.Interfaces()
	h := advertise.Host{Port: strconv.Itoa(warden.DefaultPort), Interfaces: interfaces}
	if host, port, serr := net.SplitHostPort(a.listen()); serr == nil {
		h.Port = port
		if ip, perr := netip.ParseAddr(host); perr == nil && !ip.IsUnspecified() {
			h.Listen = ip.Unmap()
		}
	}
	return h, err
}

// given returns the address that the operator has specified, or "". It prefers the caller's
// argument asked, then the flag --advertise, then --listen if that flag contains a host name.
func (a addresses) given(asked string) string {
	listen := a.listen()
	host, _, _ := net.SplitHostPort(listen)
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return cmp.Or(asked, a.advertise)
	}
	return cmp.Or(asked, a.advertise, listen)
}

// first returns the address that the first manager of a cluster advertises. It returns CodeInvalid
// if the address is ambiguous or unusable.
func (a addresses) first(ctx context.Context, asked string) (string, error) {
	h, err := a.host()
	if err != nil {
		return "", err
	}
	address, err := h.Address(a.given(asked))
	if err != nil {
		return "", err
	}
	host, _, _ := net.SplitHostPort(address)
	if advertise.Names(address) {
		if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
			return "", warden.Hint(warden.Recode(warden.CodeInvalid, "checking the advertised address "+address, err),
				"give an interface of this host, an IP address, or a host name that it and the other nodes can resolve")
		}
		return address, nil
	}
	if ip, err := netip.ParseAddr(host); err != nil || h.Has(ip) {
		return address, nil
	}
	return address, a.comesBack(ctx, address)
}

// comesBackMax is the timeout for a connection to this host's own port through a NAT.
const comesBackMax = 3 * time.Second

// comesBack checks an address that no interface of this host has. It dials the address, and returns
// an error unless the connection arrives back at this host, for example through a NAT.
func (a addresses) comesBack(ctx context.Context, address string) error {
	l, err := tcpport.Listen(a.listen())
	if err != nil {
		return nil // The code that needs the port reports this error.
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(ctx, comesBackMax)
	defer cancel()
	word := []byte(rand.Text())
	heard := make(chan struct{})
	go func() { // ends when l is closed
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			got := make([]byte, len(word))
			_ = c.SetDeadline(time.Now().Add(comesBackMax))
			_, err = io.ReadFull(c, got)
			c.Close()
			if err == nil && string(got) == string(word) {
				close(heard)
				return
			}
		}
	}()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		defer c.Close()
		_, _ = c.Write(word)
		select {
		case <-heard:
			return nil
		case <-ctx.Done():
		}
	}
	h, _ := a.host()
	err = h.Refuse("this host has no interface with the address %s, and a connection to that address does not reach this host", address)
	return warden.Hint(err, warden.HintOf(err)+"; if only other hosts can use that address, give a host name that resolves to it")
}

// reported returns the address that the node reports in its description. The node serves at this
// address if it is a manager, or would after a promotion. i is nil if the node belongs to no
// cluster.
func (a addresses) reported(i *identity) string {
	if i != nil {
		if id, _ := i.now(); id.Role == ca.RoleManager {
			if own := i.manager(id.NodeID); own.GetAddress() != "" {
				return a.now(i, own.Address)
			}
		}
	}
	h, err := a.host()
	if err == nil {
		var address string
		if address, err = h.Open(a.given("")); err == nil {
			return address
		}
	}
	a.logger.Debug("no address to report: managers use the address that they see", "error", err)
	return ":" + h.Port
}

// now returns the address at which other nodes can currently reach this manager. inForce is the
// address in the manager's record, which they dial so far. now also stores how the address was
// chosen, for use after a restart. It implements manager.Config.Address.
func (a addresses) now(i *identity, inForce string) string {
	h, err := a.host()
	if err != nil {
		a.logger.Warn("failed to look at this host's addresses", "error", err)
		return inForce
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	now := a.kept(i.kept.Own)
	next, err := h.Follow(inForce, i.kept, now)
	if err != nil && i.refused != now.Advertise {
		i.refused = now.Advertise
		a.logger.Warn("cannot use --advertise: this manager keeps its address", "address", next, "error", err, "hint", warden.HintOf(err))
	}
	if err != nil || next != inForce {
		return next // A new address is stored only once the record has it.
	}
	if ip, ok := addressOf(inForce); ok && h.Has(ip) {
		now.Own = inForce
	} else if !now.Had(inForce) {
		now.Own = ""
	}
	if now != i.kept {
		if err := writeKept(i.dir, now); err != nil {
			a.logger.Warn("failed to store how this manager's address was chosen", "error", err)
			return next
		}
		i.kept = now
	}
	return next
}

// addressOf returns the host of HOST:PORT as an IP address, and reports whether the host is one.
func addressOf(address string) (netip.Addr, bool) {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	return ip, err == nil
}

func writeKept(dir string, k advertise.Kept) error {
	b, err := json.Marshal(k)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, addressFile), append(b, '\n'), 0o600)
}

// keep stores the daemon's current address flags. An address that an init or a join has just chosen
// then stays in force, although these flags may name another address.
func (a addresses) keep(dir string) error {
	if err := durable.MkdirPrivate(filepath.Join(dir, identityDir)); err != nil {
		return err
	}
	k := a.kept("")
	if h, err := a.host(); err == nil {
		// Store all addresses, because the one in force is known only when the manager runs.
		k.Own = h.All()
	}
	return writeKept(dir, k)
}

// readKept reads addressFile, and returns the zero value if the file is missing or unreadable. In
// that case the manager keeps its address even if the host does not have that address.
func readKept(dir string) (k advertise.Kept) {
	if b, err := os.ReadFile(filepath.Join(dir, addressFile)); err == nil {
		_ = json.Unmarshal(b, &k)
	}
	return k
}

// self returns the address at which this node dials its own manager, given the address that other
// nodes use. The result is a local address, so it works without a network and without NAT.
func (a addresses) self(address string) string {
	h, err := a.host()
	if ip, ok := addressOf(address); err != nil || ok && h.Has(ip) {
		return address
	}
	if h.Listen.IsValid() {
		return net.JoinHostPort(h.Listen.String(), h.Port)
	}
	return net.JoinHostPort("127.0.0.1", h.Port)
}

// portFree checks that the manager's port can be opened, so that an init fails before it creates
// any state.
func (a addresses) portFree() error {
	l, err := a.openPort()
	if err != nil {
		return err
	}
	return l.Close()
}

func (a addresses) openPort() (net.Listener, error) {
	l, err := tcpport.Listen(a.listen())
	if err != nil {
		hint := "start the daemon with another --listen, or set WARDEN_LISTEN in /etc/warden/environment and restart the daemon"
		if a.chosen.Load() != nil {
			hint = "give another --listen-addr"
		}
		return nil, warden.Hint(warden.Recode(warden.CodeUnavailable, "opening the port "+a.listen(), err), hint)
	}
	return l, nil
}

// managerAt turns a manager's address as a user typed it into HOST:PORT. The defaults are loopback
// and the default port.
func managerAt(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = address, strconv.Itoa(warden.DefaultPort)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	if p, err := net.LookupPort("tcp", port); err != nil || p == 0 {
		return "", warden.Errorf(warden.CodeInvalid, "reading the address of a manager", "%q is not a port", port)
	}
	return net.JoinHostPort(host, port), nil
}
