package remote

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/internal/durable"
	"warden/internal/textfile"
)

// The files that Docker's clients expect in DOCKER_CERT_PATH.
const (
	dockerCA   = "ca.pem"
	dockerCert = "cert.pem"
	dockerKey  = "key.pem"
)

// exportedMax limits Context.Exported. The cluster keeps far fewer exported keys, so the hashes
// that are dropped belong to keys that have ended.
const exportedMax = 64

// ExportDocker writes the folder dir with which Docker's clients act as the context's operator, and
// returns the record of the folder's key. A static key is written as it is. For a key that renews,
// the folder gets a new key, which lives for ttl, or with 0 as long as the cluster allows. If dir
// is an earlier export, the new key replaces the key in it.
//
// Errors: those of Connect and of the call; CodeExists if dir has other certificates;
// CodeUnsupported if the cluster has no API CA; CodeUsage for a ttl with a static key.
func (c *Client) ExportDocker(ctx context.Context, dir string, ttl time.Duration) (*api.OperatorKey, error) {
	op := "exporting context " + c.reference + " for Docker's clients"
	now := c.Context()
	if now.Static && ttl != 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, op, "a static key is exported as it is, with its own lifetime"), "leave out --ttl")
	}
	if err := checkDockerFolder(dir, now.ClusterID); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if c.Context().due(time.Now()) {
		// A fresh key gives the export its whole lifetime, but an older key will do.
		_ = c.renew(ctx)
	}
	me, err := api.NewControlClient(c).WhoAmI(ctx, &api.WhoAmIRequest{})
	if err != nil {
		return nil, err
	}
	if len(me.GetDockerCas()) == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "the cluster has no API CA"), "upgrade all managers")
	}
	if _, err := os.Stat(dir); err != nil {
		if err := durable.MkdirPrivate(dir); err != nil {
			return nil, err
		}
	}
	// This file comes first. It marks the folder as an export, and shows that the folder can be
	// written before the cluster replaces the folder's key.
	if err := writePEM(filepath.Join(dir, dockerCA), "CERTIFICATE", me.GetDockerCas()...); err != nil {
		return nil, err
	}
	key, record := now.Key, me.GetKey()
	if !now.Static {
		if key, record, err = c.exportKey(ctx, ttl, keyIn(dir)); err != nil {
			return nil, err
		}
	}
	return record, writeDockerKey(dir, key)
}

// checkDockerFolder refuses a folder whose files are not an export from this cluster. Only the API
// CA marks an export: beside the cluster's root certificate, key.pem may be the root key.
func checkDockerFolder(dir, clusterID string) error {
	if cert, err := x509.ParseCertificate(readPEM(filepath.Join(dir, dockerCA))); err == nil {
		if id, _ := ca.ClusterOf(cert); id == clusterID && cert.Subject.CommonName == ca.APICAName {
			return nil
		}
	}
	for _, name := range []string{dockerCA, dockerCert, dockerKey} {
		switch _, err := os.Lstat(filepath.Join(dir, name)); {
		case err == nil:
			return warden.Hint(warden.Errorf(warden.CodeExists, "", "%s exists, and was not exported from this cluster", filepath.Join(dir, name)), "name another folder")
		case !errors.Is(err, fs.ErrNotExist):
			return durable.InputError("", err)
		}
	}
	return nil
}

// exportKey has the cluster accept a new key, which replaces the exported key with the hash old. It
// returns the new key as PKCS #8.
func (c *Client) exportKey(ctx context.Context, ttl time.Duration, old []byte) ([]byte, *api.OperatorKey, error) {
	key, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	hash, err := hashOf(key)
	if err != nil {
		return nil, nil, err
	}
	// A renewal removes the exported keys that the file does not name. So no renewal may be under
	// way, and the file names the key before the cluster has it.
	unlock, err := lock(ctx, c.folder.path(c.reference, ".renew"), exclusive)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	if _, err := c.update(ctx, func(stored *Context) bool {
		stored.Exported = append(stored.Exported[max(0, len(stored.Exported)+1-exportedMax):], hash)
		return true
	}); err != nil {
		return nil, nil, err
	}
	// An earlier connection may have proved a key that has been replaced since.
	l, err := c.dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	reply, err := api.NewControlClient(l).ExportKey(ctx, &api.ExportKeyRequest{Hash: hash, TtlNs: int64(ttl), Replaces: old})
	switch warden.CodeOf(api.FromError(err)) {
	case "":
	case warden.CodeLimited, warden.CodeTooLarge, warden.CodeDenied, warden.CodeInvalid, warden.CodeExpired, warden.CodeWrongKey:
		old = hash // The cluster has refused the new key.
	default:
		// The cluster may have either key. A renewal would report a forgotten one as a thief's.
		return nil, nil, err
	}
	c.note(context.WithoutCancel(ctx), func(stored *Context) bool {
		before := len(stored.Exported)
		stored.Exported = slices.DeleteFunc(slices.Clone(stored.Exported), func(h []byte) bool { return bytes.Equal(h, old) })
		return len(stored.Exported) < before
	})
	return key, reply.GetKey(), err
}

// strangers returns the warning about exported keys that a renewal has removed, or nil.
func strangers(name string, removed []*api.OperatorKey) error {
	if len(removed) == 0 {
		return nil
	}
	var keys []string
	for _, k := range removed {
		keys = append(keys, fmt.Sprintf("%s (exported at %s)", k.GetId(), warden.FormatTime(time.Unix(0, k.GetIssuedNs()))))
	}
	return warden.Errorf(warden.CodeWrongKey, "", "the renewal of context %s has removed keys for Docker's clients that were not exported from this copy of the context: %s. "+
		"Unless you have used an older wardenctl since the export, somebody had a copy of the context: ask an admin to read `wardenctl audit ls --operator NAME`", name, strings.Join(keys, ", "))
}

// keyIn returns the hash of the key in an exported folder, or nil.
func keyIn(dir string) []byte {
	hash, err := hashOf(readPEM(filepath.Join(dir, dockerKey)))
	if err != nil {
		return nil
	}
	return hash
}

func writeDockerKey(dir string, der []byte) error {
	key, err := ca.ParseKey(der)
	if err != nil {
		return err
	}
	cert, err := door.SelfSigned(key)
	if err != nil {
		return err
	}
	if err := writePEM(filepath.Join(dir, dockerKey), "PRIVATE KEY", der); err != nil {
		return err
	}
	return writePEM(filepath.Join(dir, dockerCert), "CERTIFICATE", cert.Certificate...)
}

func writePEM(path, label string, blocks ...[]byte) error {
	var data []byte
	for _, der := range blocks {
		data = append(data, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})...)
	}
	return durable.WriteFile(path, data, 0o600)
}

// readPEM returns the content of a file's first PEM block, or nil if there is none.
func readPEM(path string) []byte {
	data, _, _ := readFile(path, FileMax)
	if block, _ := pem.Decode(textfile.Decode(data)); block != nil {
		return block.Bytes
	}
	return nil
}

// DockerSocket returns the default path of the socket that forwards Docker's API over a context,
// and creates the socket's private folder.
func (f Folder) DockerSocket(reference string) (string, error) {
	name := strings.TrimSuffix(filepath.Base(reference), ".json")
	if err := f.prepare("sockets"); err != nil {
		return "", err
	}
	path, err := filepath.Abs(filepath.Join(string(f), "sockets", name+".sock"))
	return path, warden.Recode(warden.CodeInternal, "choosing the socket's path", err)
}
