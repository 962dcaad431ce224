package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"warden"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/lazy"
)

const (
	// sshLoginMax leaves the user time to answer the questions of ssh. --timeout applies, too.
	sshLoginMax = 10 * time.Minute
	// sshNoticeEvery is how often the messages of ssh are shown while it logs in. A message may ask
	// the user to touch a security key.
	sshNoticeEvery = 3 * time.Second
	// sshNoiseMax is how many bytes the far shell's startup files may print.
	sshNoiseMax = 64 << 10
	// sshSaidMax is how many of the last bytes of ssh's standard error are kept.
	sshSaidMax = 2 << 10
)

// sshWord matches a safe user or host. ssh cannot mistake such a word for an option, and a shell
// cannot run it if ssh's configuration puts it into a ProxyCommand.
var sshWord = lazy.Regexp(`^\w[\w.@-]*$`)

// sshArguments returns the arguments of ssh for ssh://[USER@]HOST[:PORT][/SOCKET]. Errors:
// CodeUsage. Pure.
func sshArguments(address string) ([]string, error) {
	// The errors do not repeat the address, which may hold a password.
	bad := func(reason string) ([]string, error) {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "reading --host", "%s", reason),
			"write it as ssh://[USER@]HOST[:PORT][/path/to/warden.sock], and put other settings into ~/.ssh/config")
	}
	u, err := url.Parse(address)
	if err != nil || strings.ContainsAny(address, "?#") {
		return bad("the address is not a valid ssh:// address")
	}
	if authority, _, _ := strings.Cut(strings.TrimPrefix(address, "ssh://"), "/"); strings.Contains(authority, ",") {
		return bad("in a list of hosts, ssh:// must follow each comma")
	}
	args := []string{"-T", "-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15", "-o", "ClearAllForwardings=yes", "-o",
		"RemoteCommand=none"}
	if u.User != nil {
		if _, has := u.User.Password(); has {
			return bad("the address must not contain a password")
		}
		if !sshWord().MatchString(u.User.Username()) {
			return bad("the user name is not valid")
		}
		args = append(args, "-l", u.User.Username())
	}
	if u.Port() != "" {
		if port, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || port == 0 {
			return bad("the port is not between 1 and 65535")
		}
		args = append(args, "-p", u.Port())
	}
	ip, err := netip.ParseAddr(u.Hostname())
	if !sshWord().MatchString(u.Hostname()) && (err != nil || ip.Zone() != "" && !sshWord().MatchString(ip.Zone())) {
		return bad("the host is neither a name nor an IP address")
	}
	command := "wardenctl dial-stdio"
	if u.Path != "" && u.Path != "/" {
		// A shell runs the command. In sh, csh and fish, single quotes protect all other
		// characters.
		if strings.ContainsAny(u.Path, `'\!`) || strings.ContainsFunc(u.Path, ui.Unprintable) {
			return bad(`the path of the socket must not contain ', \, ! or control characters`)
		}
		command += " --host 'unix://" + u.Path + "'"
	}
	return append(args, "--", u.Hostname(), command), nil
}

// sshEndpoint returns the endpoint for an ssh:// address. Each connection runs the system's ssh.
// What ssh says during a slow login goes to notices.
func sshEndpoint(address string, notices io.Writer) (endpoint, error) {
	args, err := sshArguments(address)
	d := &sshDialer{args: args, op: "connecting to the daemon at " + address, notices: notices}
	d.life, d.end = context.WithCancel(context.Background())
	return endpoint{
		Name: "the daemon at " + address, dial: d.dial, dialMax: sshLoginMax, Unreachable: func(err error) error { return err },
		close: d.close, checkHost: d.checkHost,
	}, err
}

// sshDialer starts ssh for each connection of one run.
type sshDialer struct {
	args    []string
	op      string
	notices io.Writer
	life    context.Context // every ssh ends with it
	end     context.CancelFunc

	mu      sync.Mutex // is held during a dial, and guards the fields below
	running sync.WaitGroup
	worked  bool
	refused error // the first dial's error; gRPC redials, but ssh must not prompt again

	mayTrust func(context.Context) error // see checkHost
}

// close ends every ssh process, and waits until they have exited.
func (d *sshDialer) close() {
	d.end()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running.Wait()
}

// dial returns when the far end has reached the daemon's socket.
func (d *sshDialer) dial(ctx context.Context) (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.refused != nil {
		return nil, d.refused
	}
	conn, err := d.logInChecked(ctx)
	if d.worked = d.worked || err == nil; !d.worked {
		d.refused = err
	}
	return conn, err
}

// logIn runs ssh once. d.mu is held.
func (d *sshDialer) logIn(ctx context.Context, args []string) (net.Conn, error) {
	conn, err := d.start(args)
	if err != nil {
		return nil, err
	}
	if err := d.await(ctx, conn); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (d *sshDialer) start(args []string) (*sshConn, error) {
	ctx, stop := context.WithCancel(d.life)
	c := &sshConn{cmd: exec.CommandContext(ctx, "ssh", args...), stop: stop, exited: make(chan struct{})}
	stdin, to, err1 := os.Pipe()
	from, stdout, err2 := os.Pipe()
	defer stdin.Close()
	defer stdout.Close()
	c.to, c.from, c.reader = to, from, bufio.NewReader(from)
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = stdin, stdout, &c.said
	c.cmd.WaitDelay = time.Second
	c.cmd.Cancel = func() error { // after SIGTERM, ssh restores the terminal. Windows can only kill
		if c.cmd.Process.Signal(syscall.SIGTERM) == nil {
			return nil
		}
		return c.cmd.Process.Kill()
	}
	err := cmp.Or(err1, err2)
	if err == nil {
		err = c.cmd.Start()
	}
	if err != nil {
		c.Close()
		return nil, warden.Hint(warden.Errorf(warden.CodeUnavailable, d.op, "starting ssh: %w", err),
			"install OpenSSH's client, and check that `ssh -V` works")
	}
	d.running.Go(func() { // ends with ssh
		c.cmd.Wait()
		close(c.exited)
	})
	return c, nil
}

// await waits for the greeting of dial-stdio, and explains its absence.
func (d *sshDialer) await(ctx context.Context, c *sshConn) error {
	var g dialGreeting
	greeted := make(chan error, 1)
	go func() { greeted <- readGreeting(c.reader, &g) }() // ends at the latest when c is closed
	notice := time.NewTicker(sshNoticeEvery)
	defer notice.Stop()
	for {
		select {
		case <-notice.C:
			if said := c.said.unshown(); said != "" {
				fmt.Fprintf(d.notices, "wardenctl: note: ssh says: %s\n", ui.Clean(said))
			}
		case <-ctx.Done():
			return warden.Errorf(warden.CodeTimeout, d.op, "ssh has not logged in")
		case <-d.life.Done():
			return warden.Errorf(warden.CodeUnavailable, d.op, "interrupted")
		case err := <-greeted:
			switch {
			case errors.Is(err, io.EOF):
				return d.explainExit(c)
			case err != nil:
				return warden.Hint(warden.Errorf(warden.CodeUnavailable, d.op, "%w", err), "check what `ssh HOST true` prints")
			case g.Code != "":
				return warden.Hint(warden.Errorf(g.Code, d.op, "%s", g.Reason), "on that host, "+g.Hint)
			}
			return nil
		}
	}
}

// explainExit says why ssh has ended without a greeting.
func (d *sshDialer) explainExit(c *sshConn) error {
	status, said := c.outcome()
	hint := "check that `ssh` logs in to that host with the same user and port"
	switch {
	case status == 127 || status == 126:
		hint = "install wardenctl on that host, in the PATH of a shell that is not interactive"
	case status == ui.ExitUsage:
		said, hint = "wardenctl on that host is too old for ssh://", "upgrade Warden on that host"
	case status != 255: // the status of ssh's own errors
		hint = "check that `ssh HOST wardenctl version` works"
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, d.op, "%s", said), hint)
}

// readGreeting skips what the far shell's startup files print, and decodes the greeting into g.
func readGreeting(r *bufio.Reader, g *dialGreeting) error {
	for line := []byte{}; len(line) < sshNoiseMax; {
		b, err := r.ReadByte()
		if err != nil {
			return err
		}
		if line = append(line, b); b == '\n' {
			if _, body, ok := bytes.Cut(line, []byte(dialMark)); ok {
				return json.Unmarshal(body, g)
			}
		}
	}
	return fmt.Errorf("the shell on that host has printed more than %d bytes before it ran wardenctl", sshNoiseMax)
}

// sshConn is a connection through the standard streams of ssh.
type sshConn struct {
	cmd      *exec.Cmd
	stop     context.CancelFunc // ends ssh
	exited   chan struct{}
	to, from *os.File
	reader   *bufio.Reader // of from
	said     lastWords
}

// outcome waits for an ssh that has closed its output. It returns the exit code and the messages.
func (c *sshConn) outcome() (status int, said string) {
	defer time.AfterFunc(5*time.Second, c.stop).Stop()
	<-c.exited
	return c.cmd.ProcessState.ExitCode(), cmp.Or(c.said.all(), "ssh has ended: "+c.cmd.ProcessState.String())
}

func (c *sshConn) Read(p []byte) (int, error) {
	n, err := c.reader.Read(p)
	if errors.Is(err, io.EOF) {
		if status, said := c.outcome(); status != 0 {
			err = errors.New(said)
		}
	}
	return n, err
}

func (c *sshConn) Write(p []byte) (int, error) { return c.to.Write(p) }

func (c *sshConn) Close() error {
	c.stop()
	return errors.Join(c.to.Close(), c.from.Close())
}

func (c *sshConn) LocalAddr() net.Addr                { return &net.UnixAddr{Net: "ssh"} }
func (c *sshConn) RemoteAddr() net.Addr               { return &net.UnixAddr{Net: "ssh"} }
func (c *sshConn) SetReadDeadline(t time.Time) error  { return c.from.SetReadDeadline(t) }
func (c *sshConn) SetWriteDeadline(t time.Time) error { return c.to.SetWriteDeadline(t) }
func (c *sshConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// lastWords keeps the last sshSaidMax bytes that were written to it.
type lastWords struct {
	mu    sync.Mutex // guards the fields below
	text  []byte
	fresh int // how many bytes unshown has not returned
}

func (w *lastWords) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text = append(w.text, p...)
	w.text = w.text[max(0, len(w.text)-sshSaidMax):]
	w.fresh = min(len(w.text), w.fresh+len(p))
	return len(p), nil
}

// all returns the text as one line.
func (w *lastWords) all() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(strings.Fields(string(w.text)), " ")
}

// unshown returns the text that has arrived since its last call, as one line.
func (w *lastWords) unshown() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := w.text[len(w.text)-w.fresh:]
	w.fresh = 0
	return strings.Join(strings.Fields(string(text)), " ")
}
