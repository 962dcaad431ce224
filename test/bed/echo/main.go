// Command echo is what services of tests with networks run, and what their callers use.
//
//   - "echo serve NAME PORT..." answers at each port, by TCP and UDP, in both families. With
//     "0.0.0.0:PORT", it answers only over IPv4
//   - "echo call tcp|udp ADDRESS" asks once and prints the answer
//   - "echo hold ADDRESS" opens a connection, sends a line each 100 ms until SIGTERM, and says
//     whether all came back
//   - "echo pour ADDRESS BYTES" sends so many by TCP, and wants them back; then datagrams of up to
//     8000 bytes, by UDP
//   - "echo load ADDRESS" asks by TCP, again and again, until SIGTERM, and prints what came of it
//     as JSON
//   - "echo crowd ADDRESS N" keeps N connections open until SIGTERM, each of them for 10 s or more,
//     and prints the same
//
// An answer is "NAME TASK CALLER ADDRESS PORT": the server's name, the host's name that the task
// sees, who called, and where the task was called. By TCP, each further line of the caller comes
// back as it is. When it is told to end, a server takes no new connections and ends with the last
// open one.
//
// A server does for a test what it is told at the Unix socket /tmp/echo, which also reaches into a
// task without a network: "name", "call tcp ADDRESS", "call udp ADDRESS", "look NAME", "open
// ADDRESS" (calls by TCP, sends a line each 100 ms, and tells when a line did not come back),
// "crowd ADDRESS N" (until the caller has sent something), "print WORD..." (a line of its output).
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	orders = "/tmp/echo"
	// names the environment variable of a server that takes no orders: /tmp is not its own
	deafVar    = "ECHO_DEAF"
	timeoutVar = "ECHO_TIMEOUT" // names the environment variable that changes timeout
	paceVar    = "ECHO_PACE"    // names the environment variable that changes pace
)

// timeout is how long a caller waits for one answer.
var timeout = 5 * time.Second

// pace is how long each caller of load waits between two calls. A call through a tunnel costs
// more than a millisecond of processor time.
var pace = 100 * time.Millisecond

func main() {
	if d, err := time.ParseDuration(os.Getenv(paceVar)); err == nil {
		pace = d
	}
	if d, err := time.ParseDuration(os.Getenv(timeoutVar)); err == nil {
		timeout = d
	}
	if err := run(os.Args[1:]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) > 1 && args[0] == "serve":
		return serve(args[1], args[2:])
	case len(args) == 3 && args[0] == "call":
		answer, err := call(args[1], args[2])
		fmt.Println(answer)
		return err
	case len(args) == 2 && args[0] == "hold":
		own, other := net.Pipe()
		stop := told()
		go func() { // ends with the signal
			<-stop
			other.Close()
		}()
		go io.Copy(os.Stdout, other) // ends with the signal: what hold says at its start
		text, err := hold(args[1], own)
		fmt.Println("end", text)
		return err
	case len(args) == 3 && args[0] == "pour":
		n, err := strconv.Atoi(args[2])
		if err != nil {
			return err
		}
		return errors.Join(pour(args[1], n), pourPackets(args[1]))
	case len(args) == 2 && args[0] == "load":
		return json.NewEncoder(os.Stdout).Encode(load(args[1], told(), func() { fmt.Println("ready") }))
	case len(args) == 3 && args[0] == "crowd":
		n, err := strconv.Atoi(args[2])
		if err != nil {
			return err
		}
		return json.NewEncoder(os.Stdout).Encode(crowd(args[1], n, told(), func() { fmt.Println("ready") }))
	}
	return errors.New("usage: echo serve NAME PORT... | call tcp|udp ADDRESS | hold ADDRESS | pour ADDRESS BYTES | load ADDRESS | crowd ADDRESS N")
}

func serve(name string, ports []string) error {
	task, err := os.Hostname()
	if err != nil {
		return err
	}
	answer := func(from, at net.Addr) string {
		caller, _, _ := net.SplitHostPort(from.String())
		host, port, _ := net.SplitHostPort(at.String())
		return fmt.Sprintf("%s %s %s %s %s\n", name, task, caller, host, port)
	}
	var open sync.WaitGroup // connections
	var all []io.Closer
	for _, port := range ports {
		version := ""
		port, isOnlyIPv4 := strings.CutPrefix(port, "0.0.0.0:")
		if isOnlyIPv4 {
			version = "4"
		}
		l, err := net.Listen("tcp"+version, ":"+port)
		if err != nil {
			return err
		}
		p, err := net.ListenPacket("udp"+version, ":"+port)
		if err != nil {
			return err
		}
		all = append(all, l)
		go func() { // ends with the listener
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				open.Go(func() {
					defer c.Close()
					if _, err := io.WriteString(c, answer(c.RemoteAddr(), c.LocalAddr())); err == nil {
						_, _ = io.Copy(c, c)
					}
				})
			}
		}()
		go func() { // ends with the process
			for b := make([]byte, 64<<10); ; {
				_, from, err := p.ReadFrom(b)
				if err != nil {
					return
				}
				_, _ = p.WriteTo([]byte(answer(from, p.LocalAddr())), from)
			}
		}()
	}
	if os.Getenv(deafVar) == "" {
		l, err := net.Listen("unix", orders)
		if err != nil {
			return err
		}
		go func() { // ends with the process
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go obey(c)
			}
		}()
	}
	end := told()
	fmt.Println("ready")
	<-end
	for _, l := range all {
		l.Close()
	}
	open.Wait()
	return nil
}

// obey does one thing that a test wants, and answers with "ok TEXT" or "failed TEXT".
func obey(c net.Conn) {
	defer c.Close()
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return
	}
	words := strings.Fields(line)
	text := ""
	switch {
	case len(words) == 1 && words[0] == "name":
		text, err = os.Hostname()
	case len(words) == 3 && words[0] == "call":
		text, err = call(words[1], words[2])
	case len(words) > 1 && words[0] == "print":
		_, err = fmt.Println(strings.Join(words[1:], " "))
	case len(words) == 2 && words[0] == "look":
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		var found []string
		found, err = (&net.Resolver{PreferGo: true}).LookupHost(ctx, words[1])
		slices.Sort(found)
		text = strings.Join(found, " ")
	case len(words) == 2 && words[0] == "open":
		text, err = hold(words[1], c)
	case len(words) == 3 && words[0] == "crowd":
		var n int
		if n, err = strconv.Atoi(words[2]); err != nil {
			break
		}
		end := make(chan struct{})
		go func() { // ends with the order's connection
			_, _ = c.Read(make([]byte, 1))
			close(end)
		}()
		var b []byte
		b, err = json.Marshal(crowd(words[1], n, end, func() { fmt.Fprintln(c, "ready") }))
		text = string(b)
	default:
		err = fmt.Errorf("no order %q", line)
	}
	if err != nil {
		fmt.Fprintf(c, "failed %v\n", err)
		return
	}
	fmt.Fprintf(c, "ok %s\n", text)
}

// call asks once. UDP is asked again after a second: a datagram may be lost.
func call(network, address string) (string, error) {
	c, err := net.DialTimeout(network, address, timeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	for deadline := time.Now().Add(timeout); ; {
		if network == "udp" {
			if _, err := io.WriteString(c, "who?\n"); err != nil {
				return "", err
			}
			_ = c.SetDeadline(time.Now().Add(time.Second))
		} else {
			_ = c.SetDeadline(deadline)
		}
		answer, err := bufio.NewReader(c).ReadString('\n')
		if err == nil || network != "udp" || time.Now().After(deadline) || !errors.Is(err, os.ErrDeadlineExceeded) {
			return strings.TrimSpace(answer), err
		}
	}
}

// pour sends n bytes by TCP and compares what comes back.
func pour(address string, n int) error {
	c, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	r := bufio.NewReader(c)
	if _, err := r.ReadString('\n'); err != nil {
		return err
	}
	sent := make([]byte, n)
	for i := range sent {
		sent[i] = byte(i * i >> 8)
	}
	wrote := make(chan error, 1)
	go func() { // ends with the connection
		_, err := c.Write(sent)
		wrote <- err
	}()
	back := make([]byte, n)
	if got, err := io.ReadFull(r, back); err != nil {
		return fmt.Errorf("tcp: %d of %d bytes came back: %w", got, n, err)
	}
	if !bytes.Equal(sent, back) {
		return errors.New("tcp: other bytes came back")
	}
	return <-wrote
}

// pourPackets sends datagrams that have to be cut on their way, and wants an answer to each. The
// first ones of a size may be lost.
func pourPackets(address string) error {
	c, err := net.DialTimeout("udp", address, timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, size := range []int{100, 1300, 1372, 1472, 3000, 8000} {
		for try := 1; ; try++ {
			_, err := c.Write(make([]byte, size))
			if err == nil {
				_ = c.SetReadDeadline(time.Now().Add(time.Second))
				_, err = c.Read(make([]byte, 2048))
			}
			if err == nil {
				break
			}
			if try == 5 {
				return fmt.Errorf("udp: no answer to datagrams of %d bytes: %w", size, err)
			}
		}
	}
	return nil
}

// hold keeps a connection in use until the order's connection ends, or a line does not come back.
func hold(address string, order net.Conn) (string, error) {
	c, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	r := bufio.NewReader(c)
	answer, err := r.ReadString('\n')
	if err != nil {
		return "", err
	}
	fmt.Fprintf(order, "open %s", answer)
	for n := 0; ; n++ {
		line := fmt.Sprintf("line %d\n", n)
		_ = c.SetDeadline(time.Now().Add(timeout))
		if _, err := io.WriteString(c, line); err != nil {
			return "", fmt.Errorf("after %d lines: %w", n, err)
		}
		if back, err := r.ReadString('\n'); err != nil || back != line {
			return "", fmt.Errorf("after %d lines: %q, %w", n, back, err)
		}
		_ = order.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := order.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Sprintf("%d lines", n+1), nil
		}
	}
}

// result is what load and crowd print.
type result struct {
	Answers  map[string]int // of each task
	Callers  map[string]int // as whom the tasks saw it
	Failed   []string       // what went wrong and when, the first 20
	Failures int
	Longest  time.Duration // of one request

	mu sync.Mutex // guards all above
}

func newResult() *result { return &result{Answers: map[string]int{}, Callers: map[string]int{}} }

// add notes a call that began at start.
func (r *result) add(start time.Time, answer string, err error) {
	took := time.Since(start)
	r.mu.Lock()
	defer r.mu.Unlock()
	if words := strings.Fields(answer); err == nil && len(words) == 5 {
		r.Longest = max(r.Longest, took)
		r.Answers[words[1]]++
		r.Callers[words[2]]++
	} else {
		r.fail(start, took, answer, err)
	}
}

func (r *result) fail(start time.Time, took time.Duration, answer string, err error) {
	if r.Failures++; len(r.Failed) < 20 {
		r.Failed = append(r.Failed, fmt.Sprintf("%s after %s: %q, %v", start.UTC().Format("15:04:05.000"), took, answer, err))
	}
}

// told is closed by SIGTERM.
func told() <-chan struct{} {
	done, end := make(chan struct{}), make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM)
	go func() { // ends with the signal
		<-end
		close(done)
	}()
	return done
}

// load calls the address until done is closed. It makes one round of calls before it calls ready,
// and another round after done is closed. The result therefore names the tasks from before and
// after any change that a test makes in between.
func load(address string, done <-chan struct{}, ready func()) *result {
	const (
		callers = 4
		// A round of this many calls misses one of four tasks about once in 250,000 rounds.
		roundCalls = 48
	)
	r := newResult()
	ask := func() bool {
		start := time.Now()
		answer, err := call("tcp", address)
		r.add(start, answer, err)
		return err == nil
	}
	round := func() {
		for range roundCalls {
			if !ask() {
				return // each further failure could take a whole timeout
			}
		}
	}
	round()
	ready()
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			// The callers take turns, so that an outage shorter than pace meets one of them.
			for pause := pace * time.Duration(i+1) / callers; ; pause = pace {
				select {
				case <-done:
					return
				case <-time.After(pause):
				}
				ask()
			}
		})
	}
	all.Wait()
	round()
	return r
}

// crowd keeps n connections open. Each lives for a while, in which lines come back; then another
// takes its place: at most 100 a second, as what is tried is how many are open, not how fast a busy
// machine opens them.
func crowd(address string, n int, done <-chan struct{}, ready func()) *result {
	const lines = 4
	life := max(10*time.Second, time.Duration(n)*10*time.Millisecond)
	r := newResult()
	var all, first sync.WaitGroup
	first.Add(n)
	go func() { // ends when each has had its first connection, or failed
		first.Wait()
		ready()
	}()
	pause := func(d time.Duration) bool {
		select {
		case <-done:
			return false
		case <-time.After(d):
			return true
		}
	}
	for i := range n {
		all.Go(func() {
			opened := sync.OnceFunc(first.Done)
			defer opened()
			for ok := pause(life * time.Duration(i) / time.Duration(n)); ok; {
				start := time.Now()
				ok = visit(address, r, opened, func() bool { return pause(life / lines) }, lines)
				if time.Since(start) < life/lines { // it failed
					ok = pause(life / lines)
				}
			}
		})
	}
	all.Wait()
	return r
}

// visit is one connection of a crowd. It returns whether there is to be another.
func visit(address string, r *result, opened func(), pause func() bool, lines int) bool {
	start := time.Now()
	c, err := net.DialTimeout("tcp", address, timeout)
	defer opened()
	if err != nil {
		r.add(start, "", err)
		return true
	}
	defer c.Close()
	in := bufio.NewReaderSize(c, 128)
	_ = c.SetDeadline(time.Now().Add(timeout))
	answer, err := in.ReadString('\n')
	r.add(start, answer, err)
	opened()
	for i := 0; i < lines && err == nil; i++ {
		if !pause() {
			return false
		}
		line := fmt.Sprintf("line %d\n", i)
		_ = c.SetDeadline(time.Now().Add(timeout))
		back := ""
		if _, err = io.WriteString(c, line); err == nil {
			back, err = in.ReadString('\n')
		}
		if err != nil || back != line {
			r.mu.Lock()
			r.fail(start, time.Since(start), strings.TrimSpace(answer)+": "+back, err)
			r.mu.Unlock()
		}
	}
	return true
}
