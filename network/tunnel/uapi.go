package tunnel

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"warden/internal/sandbox"
)

// This file implements WireGuard's configuration protocol,
// https://www.wireguard.com/xplatform/#configuration-protocol. wgctrl also implements it, but looks
// devices up by name in a machine-wide folder. Hosts in different network namespaces would find
// each other's devices there.

const (
	// probeKey begins the only operation that Warden adds to the protocol. Its value is the
	// device's MTU. The answer may have the key "error". A process outlives upgrades, so this must
	// not change.
	probeKey = "probe="

	answerMax = 16 << 20 // bytes in an answer; a peer takes about 400
	lineMax   = 2 << 10
	logPause  = time.Minute // between two errors of a process in the log
)

// answerTime is how long a process may take to answer. Tests shorten it.
var answerTime = 10 * time.Second

func (u *userspace) configure(c wgtypes.Config) error {
	return u.ask(append([]byte("set=1\n"), format(c)...), func(_, _ string) error { return nil })
}

func (u *userspace) read() (*wgtypes.Device, error) {
	d := &wgtypes.Device{Name: u.name, Type: wgtypes.Userspace}
	if err := u.ask([]byte("get=1\n"), func(key, value string) error { return parse(d, key, value) }); err != nil {
		return nil, err
	}
	d.PublicKey = d.PrivateKey.PublicKey()
	return d, nil
}

// probe tells the process the MTU, and logs its latest error. It stops a process that hangs.
func (u *userspace) probe(mtu int) {
	_ = u.ask(fmt.Appendf(nil, "%s%d\n", probeKey, mtu), func(key, value string) error {
		if key == "error" && time.Since(u.logged) > logPause {
			u.logged = time.Now()
			u.logger.Warn("wireguard-go reports an error", "device", u.name, "error", sandbox.Text([]byte(value)))
		}
		return nil
	})
}

// ask sends one operation to the process, and passes each line of the answer to take. It stops the
// process if the answer is late, too long or malformed.
func (u *userspace) ask(operation []byte, take func(key, value string) error) error {
	var refusal syscall.Errno
	c, err := u.dial()
	// Other errors of dial, such as a deleted socket file, are not the fault of the process.
	isAtFault := err == nil || errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.ECONNREFUSED)
	if err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(answerTime))
		if _, err = c.Write(append(operation, '\n')); err == nil {
			refusal, err = readAnswer(c, take)
		}
	}
	if err != nil {
		if isAtFault {
			u.replace(err)
		}
		return fmt.Errorf("asking the process of %s: %w", u.name, err)
	}
	if refusal != 0 {
		return fmt.Errorf("the process of %s refused: %w", u.name, refusal)
	}
	return nil
}

// readAnswer passes the lines of an answer to take, and returns the errno that ends it.
func readAnswer(r io.Reader, take func(key, value string) error) (syscall.Errno, error) {
	lines := bufio.NewScanner(io.LimitReader(r, answerMax))
	lines.Buffer(make([]byte, lineMax), lineMax)
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), "=")
		if key == "errno" {
			n, err := strconv.Atoi(value)
			return syscall.Errno(max(n, -n)), err
		}
		if err := take(key, value); err != nil {
			return 0, err
		}
	}
	return 0, cmp.Or(lines.Err(), errors.New("the answer is incomplete or too long"))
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
		p.Endpoint.Zone = sandbox.Text([]byte(p.Endpoint.Zone)) // findings name the endpoint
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
		// err would repeat the process's text
		return fmt.Errorf("the answer has an invalid %s", key)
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
