package daemon

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/advertise"
)

// listen returns the HOST:PORT on which this node listens while it is a manager.
func (a addresses) listen() string {
	if chosen := a.chosen.Load(); chosen != nil {
		return *chosen
	}
	return a.listenFlag
}

// choose sets the listen address that an init or a join asks for. If asked is empty, the daemon's
// flag applies. Errors: CodeInvalid.
func (a addresses) choose(asked string) error {
	a.chosen.Store(nil)
	if asked == "" {
		return nil
	}
	h, err := a.host()
	if err != nil {
		return err
	}
	address, err := listenAddress(h, asked)
	if err == nil {
		a.chosen.Store(&address)
	}
	return err
}

// listenAddress returns IP:PORT for an IP address or interface of the host. The port is optional,
// and a port alone stands for all addresses. Errors: CodeInvalid. Pure.
func listenAddress(h advertise.Host, asked string) (string, error) {
	refuse := func(why string) error {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "reading --listen-addr "+warden.Clip(asked), "%s", why),
			"give an interface or an IP address of this host, or 0.0.0.0 for all, with an optional :PORT")
	}
	host, port, err := net.SplitHostPort(asked)
	if err != nil {
		host, port = strings.Trim(asked, "[]"), h.Port
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return "", refuse("the port must be a number from 1 to 65535")
	}
	host = cmp.Or(host, "0.0.0.0")
	port = strconv.FormatUint(n, 10)
	if ip, err := netip.ParseAddr(host); err == nil && (ip.IsUnspecified() || h.Has(ip)) {
		return net.JoinHostPort(ip.String(), port), nil
	}
	if slices.ContainsFunc(h.Interfaces, func(i advertise.Interface) bool { return i.Name == host }) {
		return h.Address(net.JoinHostPort(host, port))
	}
	return "", refuse("this host has no such address or interface")
}

// restore brings back the listen address that the node's init or join chose. If the daemon's flag
// has changed since, restore removes the choice from the state directory dir, so that it does not
// return with the flag's earlier value.
func (a addresses) restore(dir string) {
	k := readKept(dir)
	switch {
	case !k.ListenChosen:
	case k.ListenFlag == a.listenFlag:
		a.chosen.Store(&k.Listen)
		a.logger.Info("the address from --listen-addr takes the place of --listen", "address", k.Listen,
			"hint", "to use another address, start the daemon with a --listen other than "+a.listenFlag)
	default:
		k.ListenChosen, k.ListenFlag = false, ""
		if err := writeKept(dir, k); err != nil {
			a.logger.Warn("failed to forget the address from --listen-addr", "error", err)
		}
	}
}

// kept returns the current settings as they are stored. own is the value for Kept.Own.
func (a addresses) kept(own string) advertise.Kept {
	k := advertise.Kept{Advertise: a.given(""), Listen: a.listen(), Own: own}
	if a.chosen.Load() != nil {
		k.ListenChosen, k.ListenFlag = true, a.listenFlag
	}
	return k
}

// forgetListen goes back to the daemon's flag if the node belongs to no cluster, as after a failed
// init. d.op is held.
func (d *Daemon) forgetListen() {
	if d.node.fresh("") == nil {
		d.addresses.chosen.Store(nil)
	}
}
