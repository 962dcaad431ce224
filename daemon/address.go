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
	"time"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/internal/durable"
	"warden/peers"
)

// addresses finds out where others reach this node. What it has to know after a restart is in the identity.
type addresses struct {
	listen, advertise string // as in Config
	logger            *slog.Logger
}

// host returns what is known of where this node can be reached.
func (a addresses) host() (advertise.Host, error) {
	interfaces, err := advertise.Interfaces()
	h := advertise.Host{Port: strconv.Itoa(warden.DefaultPort), Interfaces: interfaces}
	if host, port, serr := net.SplitHostPort(a.listen); serr == nil {
		h.Port = port
		if ip, perr := netip.ParseAddr(host); perr == nil && !ip.IsUnspecified() {
			h.Listen = ip.Unmap()
		}
	}
	return h, err
}

// given returns what was said of this node's address: by the call, by the daemon's flag, or by a host name that it listens at.
func (a addresses) given(asked string) string {
	host, _, _ := net.SplitHostPort(a.listen)
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return cmp.Or(asked, a.advertise)
	}
	return cmp.Or(asked, a.advertise, a.listen)
}

// first returns where others reach the first manager of a cluster. Errors: CodeInvalid where that is not plain, or would be wrong.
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

// comesBackMax is how long a connection to this host's own port may take by way of whoever translates its address.
const comesBackMax = 3 * time.Second

// comesBack refuses an address that this host does not have, and that does not lead here by way of somebody who translates it either.
func (a addresses) comesBack(ctx context.Context, address string) error {
	l, err := net.Listen("tcp", a.listen)
	if err != nil {
		return nil // whoever needs the port says so
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(ctx, comesBackMax)
	defer cancel()
	word := []byte(rand.Text())
	heard := make(chan struct{})
	go func() { // ends with l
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

// reported is what the node says of where it serves, or would serve, as a manager. i is nil where it belongs to no cluster.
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

// now returns where others reach this manager, whom they are told to dial at inForce. It is manager.Config.Address, and keeps what it
// has to know after a restart.
func (a addresses) now(i *identity, inForce string) string {
	h, err := a.host()
	if err != nil {
		a.logger.Warn("failed to look at this host's addresses", "error", err)
		return inForce
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	now := advertise.Kept{Advertise: a.given(""), Listen: a.listen, Own: i.kept.Own}
	next, err := h.Follow(inForce, i.kept, now)
	if err != nil && i.refused != now.Advertise {
		i.refused = now.Advertise
		a.logger.Warn("cannot use --advertise: this manager keeps its address", "address", next, "error", err, "hint", warden.HintOf(err))
	}
	if err != nil || next != inForce {
		return next // to be kept once it is in force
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

// addressOf returns the IP address in HOST:PORT, if there is one.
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

// keep has an address that was chosen now, in a call, outlive the flags that this daemon has.
func (a addresses) keep(dir string) error {
	if err := durable.MkdirPrivate(filepath.Join(dir, identityDir)); err != nil {
		return err
	}
	k := advertise.Kept{Advertise: a.given(""), Listen: a.listen}
	if h, err := a.host(); err == nil {
		k.Own = h.All() // which one is in force shows when the manager runs
	}
	return writeKept(dir, k)
}

// readKept returns the zero value where there is no file that can be read: an address that the host does not have stays then.
func readKept(dir string) (k advertise.Kept) {
	if b, err := os.ReadFile(filepath.Join(dir, addressFile)); err == nil {
		_ = json.Unmarshal(b, &k)
	}
	return k
}

// self returns where this node dials the manager that it is itself, others at address: the way there needs no network, and no translation.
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

// portFree refuses early what would fail after the state is made.
func (a addresses) portFree() error {
	l, err := a.openPort()
	if err != nil {
		return err
	}
	return l.Close()
}

func (a addresses) openPort() (net.Listener, error) {
	l, err := net.Listen("tcp", a.listen)
	if err != nil {
		return nil, warden.Hint(warden.Recode(warden.CodeUnavailable, "opening the port "+a.listen, err), "start the daemon with another --listen")
	}
	return l, nil
}

// Reconnect tells this node where one of its managers is, where all have moved.
func (l *local) Reconnect(ctx context.Context, r *api.ReconnectRequest) (*api.ReconnectReply, error) {
	reply, err := l.d.reconnect(ctx, r)
	return reply, api.Error(err)
}

// reconnect looks who answers at the address. It must be a manager that this node knows, by the key that is pinned for it; the rest comes
// from that manager.
func (d *Daemon) reconnect(ctx context.Context, r *api.ReconnectRequest) (*api.ReconnectReply, error) {
	const op = "reconnecting"
	address, err := managerAt(r.GetAddress())
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	i, kf, m := d.identity, d.locked, d.manager
	d.mu.Unlock()
	switch {
	case kf != nil:
		return nil, warden.Hint(warden.Errorf(warden.CodeLocked, op, "this manager is locked"), "unlock it first with `wardenctl swarm unlock`")
	case i == nil:
		return nil, warden.Hint(warden.Errorf(warden.CodeUninitialized, op, "this node belongs to no cluster"), "join one with `wardenctl swarm join`")
	}
	known, stale := i.known()
	if m != nil && len(m.Managers().Managers) > 0 {
		known = m.Managers()
	}
	all := &api.ManagerInfo{}
	for _, x := range known.Managers {
		all.KeyHashes = append(all.KeyHashes, x.KeyHashes...)
	}
	through := warden.DoorNode
	if m != nil {
		through = warden.DoorRaft // the one that is open while the managers have no leader
	}
	conn, err := door.Dial(ctx, address, through, i.certificate(), peers.Expect(i.trust(known), all, stale))
	if err != nil {
		return nil, warden.Hint(warden.Wrap(op, err), "name the address and port of a running manager of this node's cluster")
	}
	defer conn.Close()
	leaf := conn.ConnectionState().PeerCertificates[0]
	own, _ := i.now()
	id := leaf.Subject.CommonName // verified in the handshake
	if id == own.NodeID {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s is this manager itself", address), "name another manager's address")
	}
	found := infoOf(known, id)
	if found == nil { // its leaf is of this cluster, but none that this node has heard of
		return nil, warden.Errorf(warden.CodeDenied, op, "%s is node %s, which this node does not know as a manager", address, id)
	}
	found = api.Clone(found)
	found.Address = address
	if err := i.moved(found); err != nil {
		return nil, warden.Wrap(op, err)
	}
	d.logger.Info("stored a new address of a manager", "manager_id", id, "address", address)
	return &api.ReconnectReply{ManagerId: id, Address: address}, nil
}

// managerAt completes where a user says that a manager is.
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
