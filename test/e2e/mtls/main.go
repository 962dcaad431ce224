// Command mtls is a task that uses its identity as any program with go-spiffe does.
//
//	mtls serve ADDRESS PEER         accepts connections from the SPIFFE ID PEER
//	mtls call ADDRESS PEER REPORT   connects to PEER again and again
//
// The caller answers each TCP connection to the address REPORT with its results in JSON.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"log"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
)

type results struct {
	Succeeded      int
	Failure        string // the first one
	Server, Client []byte // the certificates that the two sides saw in the last connection
}

func main() {
	source := must(workloadapi.NewX509Source(context.Background()))
	address, peer := os.Args[2], tlsconfig.AuthorizeID(spiffeid.RequireFromString(os.Args[3]))
	if os.Args[1] == "serve" {
		serve(must(tls.Listen("tcp", address, tlsconfig.MTLSServerConfig(source, source, peer))), func(c net.Conn) {
			if c := c.(*tls.Conn); c.Handshake() == nil {
				_, _ = c.Write(c.ConnectionState().PeerCertificates[0].Raw)
			}
		})
	}
	var published atomic.Value
	go serve(must(net.Listen("tcp", os.Args[4])), func(c net.Conn) { _ = json.NewEncoder(c).Encode(published.Load()) })
	var r results
	for range time.Tick(20 * time.Millisecond) {
		if server, client, err := call(address, tlsconfig.MTLSClientConfig(source, source, peer)); err == nil {
			r.Succeeded, r.Server, r.Client = r.Succeeded+1, server, client
		} else if r.Failure == "" {
			r.Failure = time.Now().Format(time.StampMilli) + ": " + err.Error()
		}
		published.Store(r)
	}
}

func serve(l net.Listener, answer func(net.Conn)) {
	for {
		c := must(l.Accept())
		answer(c)
		c.Close()
	}
}

func call(address string, config *tls.Config) (server, client []byte, err error) {
	c, err := tls.Dial("tcp", address, config)
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	client, err = io.ReadAll(c) // With TLS 1.3, only a read shows that the server has refused.
	return c.ConnectionState().PeerCertificates[0].Raw, client, err
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
