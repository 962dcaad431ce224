// Command load is the server and the callers of the benchmarks of networks.
//
//   - "load serve PORT": serves until it is killed; it ignores all further arguments, by which a
//     task can be found
//   - "load ask TIME ADDRESS...": one request after the other, at each address in turn
//   - "load connect TIME CALLERS ADDRESS": as many requests as so many callers can make, each on a
//     connection of its own
//   - "load send|receive TIME ADDRESS": as many bytes as one connection carries
//   - "load await ADDRESS": asks until there is an answer
//
// All callers print a result as JSON. A request is a new connection, 64 bytes there and 64 bytes
// back.
package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// What the first byte of a connection asks for.
const (
	ask     = 'a' // 64 bytes for 64 bytes, again and again
	send    = 's' // the number of bytes that came, once the caller has sent all
	receive = 'r' // bytes until the caller closes
)

const (
	size    = 64               // bytes of a request and of an answer
	chunk   = 256 << 10        // bytes of one write of many
	timeout = 10 * time.Second // for one request
)

// result is what the callers print.
type result struct {
	Requests int       // that were answered
	Seconds  float64   // that they took together
	Bytes    uint64    // that arrived
	Median   []float64 // microseconds of a request, of each address
	Same     []float64 // microseconds there and back on a connection that is open, of each address
	At       int64     // when the answer came, Unix nanoseconds
}

func main() {
	r, err := run(os.Args[1:])
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(r)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) (r result, err error) {
	usage := errors.New("usage: load serve PORT | ask TIME ADDRESS... | connect TIME CALLERS ADDRESS | send TIME ADDRESS | receive TIME ADDRESS | await ADDRESS")
	if len(args) < 2 {
		return r, usage
	}
	switch args[0] {
	case "serve":
		return r, serve(args[1])
	case "await":
		return await(args[1])
	}
	span, err := time.ParseDuration(args[1])
	if err != nil {
		return r, err
	}
	switch {
	case args[0] == "ask" && len(args) > 2:
		return inTurn(span, args[2:])
	case args[0] == "connect" && len(args) == 4:
		callers, err := strconv.Atoi(args[2])
		if err != nil {
			return r, err
		}
		return connect(span, callers, args[3])
	case (args[0] == "send" || args[0] == "receive") && len(args) == 3:
		return stream(span, args[2], args[0][0])
	}
	return r, usage
}

func serve(port string) error {
	l, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go func() { // ends with the connection
			defer c.Close()
			_ = answer(c)
		}()
	}
}

func answer(c net.Conn) error {
	b := make([]byte, size)
	if _, err := io.ReadFull(c, b); err != nil {
		return err
	}
	switch b[0] {
	case ask:
		for {
			if _, err := c.Write(b); err != nil {
				return err
			}
			if _, err := io.ReadFull(c, b); err != nil {
				return err
			}
		}
	case send:
		var n uint64
		for b := make([]byte, chunk); ; {
			got, err := c.Read(b)
			n += uint64(got)
			if err != nil {
				break
			}
		}
		return binary.Write(c, binary.BigEndian, n)
	case receive:
		for b := make([]byte, chunk); ; {
			if _, err := c.Write(b); err != nil {
				return err
			}
		}
	}
	return errors.New("unknown request")
}

// open connects and sends the first 64 bytes.
func open(address string, kind byte) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Now().Add(timeout))
	b := make([]byte, size)
	b[0] = kind
	if _, err := c.Write(b); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func request(address string) error {
	c, err := open(address, ask)
	if err != nil {
		return err
	}
	defer c.Close()
	// Without this, ports of the caller would stay in use for a minute each.
	_ = c.(*net.TCPConn).SetLinger(0)
	_, err = io.ReadFull(c, make([]byte, size))
	return err
}

// inTurn asks at one address after the other, so that what else the machine does concerns all
// alike.
func inTurn(span time.Duration, addresses []string) (r result, err error) {
	kept := make([]net.Conn, len(addresses))
	for i, a := range addresses {
		if kept[i], err = open(a, ask); err != nil {
			return r, err
		}
		defer kept[i].Close()
		_ = kept[i].SetDeadline(time.Now().Add(span + timeout))
		if _, err := io.ReadFull(kept[i], make([]byte, size)); err != nil {
			return r, err
		}
	}
	fresh, same := make([][]float64, len(addresses)), make([][]float64, len(addresses))
	b := make([]byte, size)
	b[0] = ask
	begin := time.Now()
	for round := 0; time.Since(begin) < span; round++ {
		for k := range addresses {
			i := (k + round) % len(addresses) // nobody is always the first
			start := time.Now()
			if err := request(addresses[i]); err != nil {
				return r, err
			}
			fresh[i] = append(fresh[i], time.Since(start).Seconds()*1e6)
			start = time.Now()
			if _, err := kept[i].Write(b); err != nil {
				return r, err
			}
			if _, err := io.ReadFull(kept[i], b); err != nil {
				return r, err
			}
			same[i] = append(same[i], time.Since(start).Seconds()*1e6)
			r.Requests++
		}
	}
	r.Seconds = time.Since(begin).Seconds()
	for i := range addresses {
		r.Median = append(r.Median, median(fresh[i]))
		r.Same = append(r.Same, median(same[i]))
	}
	return r, nil
}

func median(all []float64) float64 {
	slices.Sort(all)
	return all[len(all)/2]
}

func connect(span time.Duration, callers int, address string) (r result, err error) {
	var done atomic.Int64
	errs := make(chan error, callers)
	var all sync.WaitGroup
	begin := time.Now()
	for range callers {
		all.Go(func() {
			for time.Since(begin) < span {
				if err := request(address); err != nil {
					errs <- err
					return
				}
				done.Add(1)
			}
		})
	}
	all.Wait()
	r.Requests, r.Seconds = int(done.Load()), time.Since(begin).Seconds()
	select {
	case err = <-errs:
	default:
	}
	return r, err
}

func stream(span time.Duration, address string, kind byte) (r result, err error) {
	c, err := open(address, kind)
	if err != nil {
		return r, err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(span + timeout))
	b := make([]byte, chunk)
	begin := time.Now()
	for time.Since(begin) < span {
		n := 0
		if kind == send {
			_, err = c.Write(b)
		} else {
			n, err = c.Read(b)
		}
		if err != nil {
			return r, err
		}
		r.Bytes += uint64(n)
	}
	if kind == send {
		if err = c.(*net.TCPConn).CloseWrite(); err == nil {
			err = binary.Read(c, binary.BigEndian, &r.Bytes)
		}
	}
	r.Seconds = time.Since(begin).Seconds()
	return r, err
}

// await begins a request every 5 ms until one is answered: a packet that was dropped would cost a
// second.
func await(address string) (r result, err error) {
	const pause, limit = 5 * time.Millisecond, time.Minute
	answered := make(chan int64, 1)
	tick := time.NewTicker(pause)
	defer tick.Stop()
	late := time.After(limit)
	for {
		go func() { // ends with the request
			if request(address) == nil {
				select {
				case answered <- time.Now().UnixNano():
				default:
				}
			}
		}()
		select {
		case r.At = <-answered:
			return r, nil
		case <-late:
			return r, fmt.Errorf("no answer from %s within %s", address, limit)
		case <-tick.C:
		}
	}
}
