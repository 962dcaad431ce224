package ca

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"os"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/ca/pemfile"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/durable"
)

// passphraseMin is the minimum length of a new passphrase, in characters.
const passphraseMin = 8

// KeyFiles reads and writes the files of CA keys. A root key that is offline is opened here and
// never reaches a daemon.
type KeyFiles struct {
	C              *cli.Run
	RootOut, kms   string
	PassphraseFile string
	given          []byte // the passphrase from PassphraseFile, used for all keys
	sealWith       []byte // the passphrase for RootOut
}

func (k *KeyFiles) Add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&k.RootOut, "root-out", "", "write the new root key to this new `FILE`, sealed with a passphrase; the cluster never has it")
	flags.StringVar(&k.kms, "root-kms", "", "keep the new root key in the HSM at this PKCS #11 `URI`; each manager needs warden-kms")
	k.addPassphrase(cmd)
}

func (k *KeyFiles) addPassphrase(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.PassphraseFile, "passphrase-file", "",
		"`FILE` with the passphrase of key files (default: standard input, which a terminal does not show)")
}

// passphrase returns a passphrase that the caller must wipe. At a terminal, each call prompts
// again.
func (k *KeyFiles) passphrase(ctx context.Context, what string) (text []byte, err error) {
	from := cmp.Or(k.PassphraseFile, "-")
	if from == "-" && k.C.Terminal() != nil {
		return k.C.ReadText(ctx, what, from, ui.PassphraseMax)
	}
	if k.given == nil {
		k.given, err = k.C.ReadText(ctx, what, from, ui.PassphraseMax)
	}
	return bytes.Clone(k.given), err
}

// Wipe overwrites the passphrases that k holds in memory with zeros.
func (k *KeyFiles) Wipe() { clear(k.given); clear(k.sealWith) }

// Prepare checks the flags and asks for the passphrase of --root-out. It runs before the first call
// to the daemon, so that typing does not count against --timeout.
func (k *KeyFiles) Prepare(cmd *cobra.Command) (err error) {
	// Refuse empty values, so that an unset variable in a script cannot change where the key is
	// kept.
	for _, name := range []string{"root-out", "root-kms", "root-in", "ca-cert", "ca-key"} {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
			return opt.Usage(cmd, "--%s is empty", name)
		}
	}
	if k.RootOut == "" {
		return nil
	}
	if _, err := os.Lstat(k.RootOut); err == nil {
		return warden.Hint(warden.Errorf(warden.CodeExists, "writing the root key", "%s exists already", k.RootOut),
			"name a new file: a key is never overwritten")
	}
	if k.sealWith, err = k.passphrase(cmd.Context(), "passphrase for "+ui.Clean(k.RootOut)); err != nil {
		return err
	}
	if utf8.RuneCount(k.sealWith) < passphraseMin {
		return warden.Errorf(warden.CodeInvalid, "", "the passphrase needs at least %d characters", passphraseMin)
	}
	again, err := k.passphrase(cmd.Context(), "passphrase again")
	defer clear(again)
	if err == nil && !bytes.Equal(again, k.sealWith) {
		err = warden.Errorf(warden.CodeInvalid, "", "the two passphrases differ")
	}
	return err
}

func (k *KeyFiles) readKey(ctx context.Context, path string) (crypto.Signer, error) {
	data, err := ui.ReadFile("reading a key", path, pemfile.BytesMax)
	if err != nil {
		return nil, err
	}
	defer clear(data)
	key, err := pemfile.Key(data, func() ([]byte, error) { return k.passphrase(ctx, "passphrase of "+ui.Clean(path)) })
	return key, warden.Wrap(path, err)
}

// readCertificates returns the certificates of all files, each once.
func readCertificates(paths ...string) ([]*x509.Certificate, error) {
	return readCertificatesWith(ui.ReadFile, paths)
}

// readCertificatesWith is like readCertificates, but gets the content of each file from read.
func readCertificatesWith(read func(op, path string, limit int) ([]byte, error), paths []string) (all []*x509.Certificate, err error) {
	for _, path := range paths {
		data, err := read("reading certificates", path, pemfile.BytesMax)
		if err != nil {
			return nil, err
		}
		certs, err := pemfile.Certificates(data)
		if clear(data); err != nil { // a key may be in the same file
			return nil, aboutInput(path, len(data), err)
		}
		all = append(all, slices.DeleteFunc(certs, func(c *x509.Certificate) bool { return slices.ContainsFunc(all, c.Equal) })...)
	}
	return all, nil
}

// aboutInput adds the file's name to err. size is the length of the file. An empty standard input
// gets an error of its own.
func aboutInput(path string, size int, err error) error {
	switch {
	case path != "-":
		return warden.Wrap(path, err)
	case size == 0:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "standard input is empty"),
			"see why the command before the pipe has printed nothing")
	}
	return warden.Wrap("standard input", err)
}

// withNewRoot creates a root, saves it durably in the --root-out file, and only then calls use. It
// deletes the file if the cluster has definitely refused the root.
func (k *KeyFiles) withNewRoot(clusterID string, use func(root []byte, key crypto.Signer) error) error {
	root, key, err := ca.NewRoot(clusterID, time.Now())
	if err != nil {
		return err
	}
	sealed, err := pemfile.Seal(root, key, k.sealWith)
	if err != nil {
		return err
	}
	if err := durable.WriteNew("writing the root key", k.RootOut, sealed); err != nil {
		return err
	}
	switch err = use(root, key); {
	case err == nil:
		k.C.Note("the root key is in %s and nowhere else. Move the file off this host: "+
			"you need it and its passphrase after the removal of a manager", k.RootOut)
	case api.KeyRefused(err):
		os.Remove(k.RootOut)
	default:
		k.C.Warn("it is not known whether the cluster uses the root in %s: keep the file if `wardenctl swarm ca` prints its certificate",
			k.RootOut)
	}
	return err
}

// Init creates a cluster, and keeps its root key in the place that the flags choose.
func (k *KeyFiles) Init(ctx context.Context, d *cli.Daemon, r *api.InitRequest) (reply *api.InitReply, err error) {
	r.RootKms = k.kms
	if k.RootOut == "" {
		return d.Local.Init(ctx, r)
	}
	// No key file is written for a daemon that cannot be used.
	if _, err := d.Info(ctx); err != nil {
		return nil, err
	}
	id := warden.NewID()
	err = k.withNewRoot(id, func(root []byte, rootKey crypto.Signer) error {
		issuing, key, err := ca.NewIssuing(root, rootKey, id, 1, time.Now())
		if err != nil {
			return err
		}
		r.RootCert, r.IssuingCert = root, issuing
		if r.RootCrl, err = ca.NewStoredCRL(root, rootKey, nil, time.Now()); err != nil {
			return err
		}
		if r.IssuingKey, err = ca.MarshalKey(key); err != nil {
			return err
		}
		defer clear(r.IssuingKey)
		reply, err = d.Local.Init(ctx, r)
		return err
	})
	if err == nil {
		noteListEnd(k.C, r.RootCrl)
	}
	return reply, err
}
