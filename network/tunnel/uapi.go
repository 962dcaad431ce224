package tunnel

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// This file implements WireGuard's configuration protocol,
// https://www.wireguard.com/xplatform/#configuration-protocol. wgctrl also implements it, but looks
// devices up by name in a machine-wide folder. Hosts in different network namespaces would find
// each other's devices there.

const answerTime = 10 * time.Second

func (u *userspace) configure(c wgtypes.Config) error {
	_, err := u.ask(append([]byte("set=1\n"), format(c)...))
	return err
}

func (u *userspace) read() (*wgtypes.Device, error) { return u.ask([]byte("get=1\n")) }

// ask sends one operation to the process, and returns the state of the device from its answer.
func (u *userspace) ask(operation []byte) (*wgtypes.Device, error) {
	c, err := u.dial()
	if err != nil {
		return nil, fmt.Errorf("sending a request to the process of %s: %w", u.name, err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(answerTime))
	if _, err := c.Write(append(operation, '\n')); err != nil {
		return nil, fmt.Errorf("sending a request to the process of %s: %w", u.name, err)
	}
	d := &wgtypes.Device{Name: u.name, Type: wgtypes.Userspace}
	for lines := bufio.NewScanner(c); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), "=")
		if key != "errno" {
			err = parse(d, key, value)
		} else if n, _ := strconv.Atoi(value); n != 0 {
			err = fmt.Errorf("the process of %s refused: %w", u.name, syscall.Errno(max(n, -n)))
		} else {
			return d, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the process of %s sent an incomplete answer", u.name)
}

func format(c wgtypes.Config) []byte {
	var b bytes.Buffer
	line := func(key string, value any) { fmt.Fprintf(&b, "%s=%v\n", key, value) }
	if c.PrivateKey != nil {
		line("private_key", hex.EncodeToString(c.PrivateKey[:]))
	}
	if c.ListenPort != nil {
		line("listen_port", *c.ListenPort)
	}
	if c.ReplacePeers {
		line("replace_peers", true)
	}
	for _, p := range c.Peers {
		line("public_key", hex.EncodeToString(p.PublicKey[:]))
		if p.Remove {
			line("remove", true)
			continue
		}
		if p.UpdateOnly {
			line("update_only", true)
		}
		if p.PresharedKey != nil {
			line("preshared_key", hex.EncodeToString(p.PresharedKey[:]))
		}
		if p.Endpoint != nil {
			line("endpoint", p.Endpoint)
		}
		if p.ReplaceAllowedIPs {
			line("replace_allowed_ips", true)
		}
		for _, ip := range p.AllowedIPs {
			line("allowed_ip", ip.String())
		}
		// This setting must come last, because it triggers the first packet.
		if p.PersistentKeepaliveInterval != nil {
			line("persistent_keepalive_interval", int(p.PersistentKeepaliveInterval.Seconds()))
		}
	}
	return b.Bytes()
}

// parse stores one line of an answer in d. It ignores unknown keys.
func parse(d *wgtypes.Device, key, value string) (err error) {
	if key == "public_key" {
		d.Peers = append(d.Peers, wgtypes.Peer{})
	}
	var p *wgtypes.Peer
	if len(d.Peers) > 0 {
		p = &d.Peers[len(d.Peers)-1]
	}
	number := func() (n int64) {
		n, err = strconv.ParseInt(value, 10, 64)
		return n
	}
	switch {
	case key == "private_key":
		err = parseKey(&d.PrivateKey, value)
		d.PublicKey = d.PrivateKey.PublicKey()
	case key == "listen_port":
		d.ListenPort = int(number())
	case p == nil:
	case key == "public_key":
		err = parseKey(&p.PublicKey, value)
	case key == "preshared_key":
		err = parseKey(&p.PresharedKey, value)
	case key == "endpoint":
		var at netip.AddrPort
		at, err = netip.ParseAddrPort(value)
		p.Endpoint = net.UDPAddrFromAddrPort(at)
	case key == "last_handshake_time_sec":
		if n := number(); n != 0 {
			p.LastHandshakeTime = time.Unix(n, 0)
		}
	case key == "persistent_keepalive_interval":
		p.PersistentKeepaliveInterval = time.Duration(number()) * time.Second
	case key == "rx_bytes":
		p.ReceiveBytes = number()
	case key == "tx_bytes":
		p.TransmitBytes = number()
	case key == "allowed_ip":
		var ip *net.IPNet
		if _, ip, err = net.ParseCIDR(value); err == nil {
			p.AllowedIPs = append(p.AllowedIPs, *ip)
		}
	}
	if err != nil {
		return fmt.Errorf("reading the answer of the tunnel's process: %s: %w", key, err)
	}
	return nil
}

func parseKey(k *wgtypes.Key, text string) error {
	b, err := hex.DecodeString(text)
	if err == nil && len(b) != len(k) {
		err = fmt.Errorf("the key has the wrong length of %d bytes", len(b))
	}
	copy(k[:], b)
	return err
}
