//go:build linux

package image

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/json"
	"io"
	"os"
	"slices"

	"warden/internal/sandbox"
)

// download is the program of a download process.
var download = &sandbox.Program{Kind: sandbox.Download, Prepare: readSettings,
	Serve: func(parent *sandbox.Link) error { return serveJobs(parent, doJob) }}

// confined says that jobs run in download processes. Only Main sets it.
var confined bool

// onlineArg is the argument of a download process that asks a server.
const onlineArg = "registry"

// Main runs a download process if args ask for one, and then does not return. A program that runs
// as root should call Main first. Otherwise it speaks with registries, and decompresses, by itself.
func Main(args []string) (handled bool) {
	confined = os.Geteuid() == 0
	return download.Main(args)
}

// readSettings reads the host's CAs and its settings for host names, while files can be opened.
func readSettings() error {
	if slices.Contains(os.Args, onlineArg) {
		loadCAs()
		connect = readResolver().connect
	}
	return nil
}

// loadCAs has package x509 load the host's CAs, which it keeps for all verifications. This takes
// most of the time that a download process needs to start.
func loadCAs() {
	// Package x509 would parse this bundle twice: as the default file, and in the default folder.
	if _, err := os.Stat("/etc/ssl/certs/ca-certificates.crt"); err == nil && os.Getenv("SSL_CERT_FILE")+os.Getenv("SSL_CERT_DIR") == "" {
		_ = os.Setenv("SSL_CERT_FILE", os.DevNull)
	}
	_, _ = x509.SystemCertPool() // A verification reports the error.
}

// serveJobs calls do for each job of the parent, until the link ends.
func serveJobs(parent *sandbox.Link, do func(worker, job, *os.File)) error {
	var w worker
	return parent.Answer(func(m sandbox.Message) (none sandbox.Message, _ error) {
		if w == nil {
			t, err := parseTarget(m.Data)
			w = newDirect(t)
			return none, err
		}
		var j job
		if err := json.Unmarshal(m.Data, &j); err != nil {
			return none, err
		}
		go do(w, j, m.Files[0]) // ends with the job or its socket
		m.Files[0] = nil
		return none, nil
	})
}

// doJob does a job, and sends its output and its outcome.
func doJob(w worker, j job, socket *os.File) {
	defer socket.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if j.Kind == inflateJob {
		j.input = io.NopCloser(socket)
	} else {
		go func() { // ends when either side closes the socket
			_, _ = socket.Read(make([]byte, 1))
			cancel()
		}()
	}
	if j.Timeout != 0 {
		limited, cancel := context.WithTimeout(ctx, j.Timeout)
		defer cancel()
		ctx = limited
	}
	// Writes fail only if the parent has stopped listening.
	r, err := w.do(ctx, j)
	if err == nil {
		out := bufio.NewWriterSize(frameWriter{to: socket}, frameMax)
		_, err = io.Copy(out, r)
		err = unreadable("", err)
		_ = out.Flush()
		r.Close()
	}
	_ = json.NewEncoder(frameWriter{socket, lastFrame}).Encode(outcomeOf(err))
}
