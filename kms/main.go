// Command warden-kms performs operations with a key in an HSM. The Warden daemon runs it once for
// each operation (see ca/hsm). It is a separate Go module because PKCS#11 needs cgo, and the daemon
// is linked statically.
//
// It runs as root, with a URI from an operator who may not be root. files.go therefore restricts
// which files a URI may name. No response contains a PIN or the text of a library's error.
package main

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"warden"
	"warden/ca/hsm/protocol"
)

var version = "dev"

func main() {
	if len(os.Args) > 1 || term.IsTerminal(unix.Stdin) {
		fmt.Printf("warden-kms %s\nThe Warden daemon runs this program to use a key in an HSM. It has no commands of its own.\n", version)
		if len(os.Args) == 2 && slices.Contains([]string{"-h", "--help", "--version"}, os.Args[1]) {
			return
		}
		os.Exit(2)
	}
	// in case the daemon has died and the HSM hangs
	time.AfterFunc(2*protocol.Timeout, func() { os.Exit(1) })
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func serve() error {
	// a core file would hold the PIN
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}
	// Modules print to standard output, so the response gets a descriptor of its own.
	fd, err := unix.FcntlInt(uintptr(unix.Stdout), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return err
	}
	if err := unix.Dup3(unix.Stderr, unix.Stdout, 0); err != nil {
		return err
	}
	var response protocol.Response
	if response.Result, err = answer(os.Stdin); err != nil {
		response = protocol.Response{Code: warden.CodeOf(err), Cause: err.Error(), Hint: warden.HintOf(err)}
	}
	return json.NewEncoder(os.NewFile(uintptr(fd), "response")).Encode(response)
}

func answer(input io.Reader) ([]byte, error) {
	var r protocol.Request
	decoder := json.NewDecoder(io.LimitReader(input, protocol.BytesMax))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&r) != nil || !slices.Contains([]protocol.Action{protocol.Open, protocol.Ensure, protocol.Sign}, r.Action) {
		return nil, protocol.Errorf(warden.CodeUnsupported, "install warden and warden-kms of the same version", "warden-kms %s does not understand the request", version)
	}
	s, err := login(r.URI)
	if err != nil {
		return nil, err
	}
	defer s.kms.Close()
	key, err := s.key()
	if r.Action == protocol.Ensure && warden.CodeOf(err) == warden.CodeNotFound {
		key, err = s.create()
	}
	if err != nil {
		return nil, err
	}
	if r.Action == protocol.Sign {
		return sign(key, r)
	}
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, errKeyType
	}
	return der, nil
}

func sign(key crypto.Signer, r protocol.Request) ([]byte, error) {
	var opts crypto.SignerOpts = r.Hash
	if r.PSSSalt > 0 {
		opts = &rsa.PSSOptions{Hash: r.Hash, SaltLength: r.PSSSalt}
	}
	signature, err := key.Sign(rand.Reader, r.Digest, opts)
	return signature, explain("sign", err)
}
