package workloadapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden/internal/fairshare"
	"warden/test/testcluster"
)

// A task at its limit of connections or open calls is told which limit it hit, while other tasks
// are served. It is served again after it closes a connection.
func TestLimitsAreExplained(t *testing.T) {
	for what, limit := range map[string]int{"connections": 245, "open calls": 490} {
		n := newNode(t)
		n.start("greedy")
		conns := []*grpc.ClientConn{n.dial("greedy")}
		for i := range limit {
			if _, err := watch(n.withHeader(), conns[len(conns)-1]); err != nil {
				t.Fatalf("FetchX509SVID() after %d %s = %v", i, what, err)
			}
			if what == "connections" {
				conns = append(conns, n.dial("greedy"))
			}
		}
		// On a slow machine, an excess connection may be closed before its first call.
		testcluster.Until(n.t, "the refusal names the limit", func() bool {
			_, err := watch(n.withHeader(), conns[len(conns)-1])
			if status.Code(err) != codes.Unavailable {
				t.Fatalf("FetchX509SVID() after %d %s = %v, want Unavailable", limit, what, err)
			}
			return strings.Contains(err.Error(), "too many "+what)
		})
		n.expect("quiet", n.start("quiet"))
		conns[0].Close()
		testcluster.Until(n.t, "the task is served again", func() bool {
			c := n.dial("greedy")
			defer c.Close()
			_, err := watch(n.withHeader(), c)
			return err == nil
		})
		n.Close()
	}
}

// These are kinds of HTTP/2 frames (RFC 9113, section 6).
const dataFrame, headersFrame, resetFrame, settingsFrame, pingFrame, unknownFrame = 0, 1, 3, 4, 6, 99

func frame(kind, flags byte, stream uint32, payload []byte) []byte {
	head := []byte{0, byte(len(payload) >> 8), byte(len(payload)), kind, flags}
	return append(binary.BigEndian.AppendUint32(head, stream), payload...)
}

// rawCall returns the frames of a complete call of FetchX509SVID.
func rawCall(stream uint32) []byte {
	const endStream, endHeaders = 1, 4
	var block []byte
	for field := range strings.FieldsSeq(":method=POST :scheme=http :authority=x :path=/SpiffeWorkloadAPI/FetchX509SVID content-type=application/grpc workload.spiffe.io=true") {
		name, value, _ := strings.Cut(field, "=")
		block = slices.Concat(block, []byte{0, byte(len(name))}, []byte(name), []byte{byte(len(value))}, []byte(value))
	}
	return append(frame(headersFrame, endHeaders, stream, block), frame(dataFrame, endStream, stream, make([]byte, 5))...)
}

// flood sends frames until ctx ends, and connects again whenever the server hangs up.
func flood(ctx context.Context, path string, reads bool, frames func(stream uint32) []byte) {
	for ctx.Err() == nil {
		c, err := net.Dial("unix", path)
		if err != nil {
			return
		}
		stop := context.AfterFunc(ctx, func() { c.Close() })
		if reads {
			go io.Copy(io.Discard, c) // ends with the connection
		}
		_, err = c.Write(append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), frame(settingsFrame, 0, 0, nil)...))
		for stream := uint32(1); err == nil; stream += 2 {
			_, err = c.Write(frames(stream))
		}
		stop()
		c.Close()
	}
}

func TestFloodsHarmNoOtherTask(t *testing.T) {
	n := newNode(t)
	n.start("quiet")
	quiet := must(watch(n.withHeader(), n.dial("quiet")))
	before := childFiles()
	ctx, cancel := context.WithCancel(n.ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	floods := map[string]func(uint32) []byte{
		"calls":    rawCall,
		"deaf":     rawCall,
		"resets":   func(s uint32) []byte { return append(rawCall(s), frame(resetFrame, 0, s, make([]byte, 4))...) },
		"pings":    func(uint32) []byte { return frame(pingFrame, 0, 0, make([]byte, 8)) },
		"settings": func(uint32) []byte { return frame(settingsFrame, 0, 0, nil) },
		"unknown":  func(uint32) []byte { return frame(unknownFrame, 0, 0, make([]byte, 1000)) },
		"garbage":  func(uint32) []byte { return bytes.Repeat([]byte{0xff}, 100) },
	}
	for task, frames := range floods {
		n.start(task)
		var sent atomic.Int64
		all.Go(func() {
			flood(ctx, n.path(task), task != "deaf", func(s uint32) []byte { sent.Add(1); return frames(s) })
		})
		testcluster.Until(n.t, "the flood of "+task+" runs", func() bool { return sent.Load() > 300 })
	}
	n.start("silent")
	for range 600 {
		if c, err := net.Dial("unix", n.path("silent")); err == nil { // The backlog may be full.
			defer c.Close()
		}
	}
	for range 50 {
		n.update("deaf", newFiles("deaf"))
		files := n.update("quiet", newFiles("quiet"))
		if got := must(quiet.Recv()).Svids[0]; !bytes.Equal(got.X509Svid, joinBlocks(files.SVID)) || got.SpiffeId != "spiffe://example.org/quiet" {
			t.Fatal("the quiet task got another SVID than its newest")
		}
		n.expect("quiet", files)
	}
	if got := childFiles(); got > 400 {
		t.Errorf("the child has %d open files, want about 270", got)
	}
	n.Drop("silent")
	for task := range floods {
		n.Drop(task)
	}
	testcluster.Until(n.t, "the child has closed the connections", func() bool { return childFiles() <= before })
	if n.logged.Load() != 0 {
		t.Error("the floods reached the log")
	}
}

// pipe returns both ends of an admitted connection in memory.
func pipe(t *testing.T) (client, server net.Conn) {
	e := newEndpoint(nil, new(fairshare.Pool), new(fairshare.Pool))
	t.Cleanup(e.cancel)
	client, server = net.Pipe()
	return client, e.admit(server)
}

func TestReadsKeepToTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := pipe(t)
		go io.Copy(io.Discard, server) // ends with the connection
		began := time.Now()
		must(client.Write(make([]byte, workBurst+10*workPerSecond)))
		if took := time.Since(began).Round(time.Second); took != 10*time.Second {
			t.Errorf("the burst and the budget of 10 s took %v", took)
		}
	})
}

func TestSlowReaderIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := pipe(t)
		for i := range 4 {
			time.AfterFunc(patience*3/10, func() { _, _ = client.Read([]byte{0}) })
			if _, err := server.Write([]byte{0}); errors.Is(err, os.ErrDeadlineExceeded) != (i == 3) {
				t.Fatalf("Write() number %d = %v, want a timeout only for number 3", i, err)
			}
		}
		if _, err := client.Read([]byte{0}); err != io.EOF {
			t.Errorf("Read() = %v, want EOF", err)
		}
	})
}
