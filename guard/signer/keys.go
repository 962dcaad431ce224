package signer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"warden"
	"warden/api"
	"warden/guard"
)

// Key is an SSH key that can sign: a private key from a file, or a key in ssh-agent.
type Key struct {
	Public ssh.PublicKey
	// Name is the key's comment, or else the name of its file.
	Name string

	private   ssh.Signer // nil if the key is encrypted, or in the agent
	encrypted []byte     // the file of a key that needs a passphrase
}

// Passphrase asks for the passphrase of a key. The caller wipes the result.
type Passphrase func(ctx context.Context) ([]byte, error)

// OpenKey reads a private key, or a public key whose private half is in ssh-agent. The agent also
// signs for a private key that is encrypted or on a hardware token. OpenKey asks for a passphrase
// only if an old file format hides the public half.
func OpenKey(ctx context.Context, path string, ask Passphrase) (_ *Key, err error) {
	defer func() { err = warden.Wrap("reading the signing key "+path, err) }()
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	defer clear(data)
	text := []byte(strings.Join(textLines(data), "\n") + "\n")
	if !bytes.Contains(text, []byte(privateMark)) {
		listed, err := ParsePublicKeys(data)
		if err != nil {
			return nil, err
		}
		return inAgent(ctx, listed)
	}
	beside, _ := ReadPublicKeys(path + ".pub") // This file is optional.
	k := &Key{Name: filepath.Base(path)}
	k.private, err = ssh.ParsePrivateKey(text)
	switch locked, isLocked := errors.AsType[*ssh.PassphraseMissingError](err); {
	case err == nil:
		k.Public = k.private.PublicKey()
	case isLocked && locked.PublicKey != nil:
		k.Public, k.encrypted = locked.PublicKey, text
		if held, err := inAgent(ctx, []*api.Signer{k.Signer()}); err == nil {
			return held, nil
		}
	case isLocked:
		k.private, err = decrypt(ctx, text, ask)
		if err != nil {
			return nil, err
		}
		k.Public = k.private.PublicKey()
	default:
		if held, err := inAgent(ctx, beside); err == nil {
			return held, nil
		}
		return nil, unusableKey()
	}
	k.Name = cmp.Or(guard.Find(&api.Signers{Keys: beside}, k.Public).GetName(), k.Name)
	return k, nil
}

func unusableKey() error {
	return warden.Hint(invalid("the private key is damaged, or of a kind that only ssh-agent can use"), "load the key with `ssh-add`, and give its public key to --sign-key")
}

func decrypt(ctx context.Context, text []byte, ask Passphrase) (ssh.Signer, error) {
	passphrase, err := ask(ctx)
	if err != nil {
		return nil, err
	}
	defer clear(passphrase)
	private, err := ssh.ParsePrivateKeyWithPassphrase(text, passphrase)
	switch {
	case errors.Is(err, x509.IncorrectPasswordError) || len(passphrase) == 0:
		return nil, warden.Errorf(warden.CodeWrongKey, "", "the passphrase of the signing key is wrong")
	case err != nil:
		return nil, unusableKey()
	}
	return private, nil
}

// Signer returns the key as a charter lists it.
func (k *Key) Signer() *api.Signer { return &api.Signer{Key: k.Public.Marshal(), Name: k.Name} }

// Sign adds the key's signature to the entry. It may wait for a passphrase, or for the touch of a
// hardware token.
func (k *Key) Sign(ctx context.Context, entry *api.SignedEntry, ask Passphrase) (err error) {
	if k.private == nil && k.encrypted != nil {
		k.private, err = decrypt(ctx, k.encrypted, ask)
		if err != nil {
			return err
		}
	}
	if k.private != nil {
		return guard.Sign(entry, k.private)
	}
	return withAgent(ctx, func(a agent.Agent) error {
		signers, err := a.Signers()
		for _, s := range signers {
			if bytes.Equal(s.PublicKey().Marshal(), k.Public.Marshal()) {
				return guard.Sign(entry, s)
			}
		}
		return warden.Recode(warden.CodeUnavailable, "asking ssh-agent", cmp.Or(err, errors.New("the key has been removed")))
	})
}

// AgentKeys returns the keys in ssh-agent. Errors: CodeUnavailable.
func AgentKeys(ctx context.Context) (keys []*Key, err error) {
	err = withAgent(ctx, func(a agent.Agent) error {
		held, err := a.List()
		for _, k := range held {
			keys = append(keys, &Key{Public: k, Name: k.Comment})
		}
		return warden.Recode(warden.CodeUnavailable, "asking ssh-agent", err)
	})
	return keys, err
}

// inAgent returns the first key in ssh-agent that is listed.
func inAgent(ctx context.Context, listed []*api.Signer) (*Key, error) {
	keys, err := AgentKeys(ctx)
	for _, k := range keys {
		if guard.Find(&api.Signers{Keys: listed}, k.Public) != nil {
			return k, nil
		}
	}
	return nil, warden.Hint(cmp.Or(err, warden.Errorf(warden.CodeNotFound, "", "ssh-agent does not have the private half of this public key")),
		"load the key with `ssh-add`, or give the private key to --sign-key")
}

// withAgent lends a connection to ssh-agent, which the end of ctx cuts.
func withAgent(ctx context.Context, use func(agent.Agent) error) (err error) {
	var conn io.ReadWriteCloser
	switch address := os.Getenv("SSH_AUTH_SOCK"); {
	case runtime.GOOS == "windows" && (address == "" || strings.HasPrefix(address, `\\`)):
		conn, err = os.OpenFile(cmp.Or(address, `\\.\pipe\openssh-ssh-agent`), os.O_RDWR, 0)
	case address == "":
		err = errors.New("SSH_AUTH_SOCK is not set")
	default:
		conn, err = new(net.Dialer).DialContext(ctx, "unix", address)
	}
	if err != nil {
		return warden.Recode(warden.CodeUnavailable, "connecting to ssh-agent", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return use(agent.NewClient(conn))
}
