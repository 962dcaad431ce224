// Command warden-kms performs operations with a key in an HSM. The Warden daemon runs it once for
// each operation (see ca/hsm). It is a separate Go module because PKCS#11 needs cgo, and the daemon
// is linked statically. With the argument wrap or unwrap, it is an unlock program (unlock.go).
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
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"warden"
	"warden/ca/hsm/protocol"
)

var version = "dev"

func main() {
	action := strings.Join(os.Args[1:], " ")
	if !slices.Contains([]string{"", "wrap", "unwrap"}, action) || term.IsTerminal(unix.Stdin) {
		fmt.Printf("warden-kms %s\nThe Warden daemon runs this program to use a key in an HSM.\n"+
			"As the daemon's --unlock-program, it takes the argument wrap or unwrap, and the key's URI from %s.\n", version, uriVariable)
		if len(os.Args) == 2 && slices.Contains([]string{"-h", "--help", "--version"}, os.Args[1]) {
			return
		}
		os.Exit(2)
	}
	// in case the daemon has died and the HSM hangs
	time.AfterFunc(2*protocol.Timeout, func() { os.Exit(1) })
	if err := serve(action); err != nil {
		if hint := warden.HintOf(err); hint != "" {
			err = fmt.Errorf("%w (%s)", err, hint)
		}
		fmt.Fprintln(os.Stderr, "error:", err)
		if errors.Is(err, errWrongPIN) { // More attempts would lock the token.
			os.Exit(exitFinal)
		}
		os.Exit(1)
	}
}

func serve(action string) error {
	// a core file would hold the PIN
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}
	// Modules print to standard output, so the response gets a descriptor of its own.
	fd, err := unix.FcntlInt(uintptr(unix.Stdout), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return err
	}
	output := os.NewFile(uintptr(fd), "response")
	if action != "" {
		return serveUnlock(action, output)
	}
	if err := unix.Dup3(unix.Stderr, unix.Stdout, 0); err != nil {
		return err
	}
	var response protocol.Response
	if response.Result, err = answer(os.Stdin); err != nil {
		response = protocol.Response{Code: warden.CodeOf(err), Cause: err.Error(), Hint: warden.HintOf(err)}
	}
	return json.NewEncoder(output).Encode(response)
}

// serveUnlock discards all that the module prints. A module may log the PIN, and the daemon shows
// the standard error of an unlock program to operators.
func serveUnlock(action string, output io.Writer) error {
	signal.Ignore(unix.SIGTERM) // An interrupted login can leave a token's files half written.
	stderr, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return err
	}
	defer unix.Dup3(stderr, unix.Stderr, 0)
	null, err := unix.Open(os.DevNull, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Dup3(null, unix.Stdout, 0), unix.Dup3(null, unix.Stderr, 0)); err != nil {
		return err
	}
	result, err := unlock(action, os.Getenv(uriVariable), os.Stdin)
	if err == nil {
		_, err = output.Write(result)
	}
	return err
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
	defer s.token.Close()
	key, err := s.key()
	if r.Action == protocol.Ensure && warden.CodeOf(err) == warden.CodeNotFound {
		key, err = s.create(x509.ECDSA)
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
