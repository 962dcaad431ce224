// Package keyio is how the commands of warden and wardenctl hand keys to people, and get them back.
// A key is whole, or split into shares.
//
// To make a key, call Flags.Add when the command is built, and then Flags.New and NewKey.Write.
// Write shares before anything depends on their key: a failed write then loses nothing. To get a
// key back, call Input.Key.
package keyio

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/internal/durable"
	"warden/internal/sensitive"
	"warden/shares"
)

// Kind describes the keys of one purpose to people.
type Kind struct {
	shares.Kind
	// Use begins the sentence that ends with "and provide the following key".
	Use string
	// Loss ends the sentence "without it you cannot".
	Loss string
}

// Unlock is the kind of unlock keys. autolock.ParseUnlockKey reads their text.
var Unlock = Kind{
	Kind: shares.Kind{Purpose: shares.Unlock, Key: autolock.UnlockKeyText},
	Use:  `To unlock a manager after it restarts, run "wardenctl swarm unlock"`,
	Loss: "unlock a manager that has restarted",
}

// NewKey is a key that was just made.
type NewKey struct {
	ID string
	// Text is the whole key, from which the caller takes the public half.
	Text sensitive.Bytes
	// Record is the public record of the shares, or nil if the key is not split.
	Record *api.KeyShares

	kind    Kind
	dir     string
	holders []holder // empty if the shares are not encrypted
	shares  []sensitive.Bytes
}

// New makes a key as the flags ask, and encrypts its shares. The caller wipes the key. Errors:
// those of Check.
func (f *Flags) New(kind Kind) (_ *NewKey, err error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	k := &NewKey{kind: kind, dir: f.dir, holders: f.holders}
	if !f.Given() {
		secret := make([]byte, shares.SecretSize)
		defer clear(secret)
		rand.Read(secret)
		k.ID, k.Text, err = kind.Key(secret)
		return k, err
	}
	var all []shares.Share
	k.Text, all, k.Record, err = shares.Split(kind.Kind, f.count, f.threshold)
	if err != nil {
		return nil, err
	}
	k.ID = k.Record.KeyId
	for i, share := range all {
		defer share.Wipe()
		err := share.Text().Use(func(text []byte) (err error) {
			line := append(text[:len(text):len(text)], '\n')
			if len(k.holders) > 0 {
				defer clear(line)
				line, err = k.holders[i].encrypt(line)
			}
			k.shares = append(k.shares, sensitive.New(line))
			return err
		})
		if err != nil {
			k.Wipe()
			return nil, warden.Recode(warden.CodeInternal, "encrypting "+share.String(), err)
		}
	}
	return k, nil
}

// UnlockRecipient returns the public half of a key of the kind Unlock.
func (k *NewKey) UnlockRecipient() (to autolock.Recipient, _ error) {
	err := k.Text.Use(func(text []byte) error {
		private, err := autolock.ParseUnlockKey(text)
		if err == nil {
			to = private.Recipient()
			private.Wipe()
		}
		return err
	})
	return to, err
}

// Wipe overwrites the key and its shares.
func (k *NewKey) Wipe() {
	k.Text.Wipe()
	for _, share := range k.shares {
		share.Wipe()
	}
}

// Write prints the key, or only its shares if the key is split. With --share-dir, it writes the
// shares to files and prints their paths. Unless quiet is set, the output begins with an empty line
// and has instructions. If w is a regular file, Write syncs it.
func (k *NewKey) Write(w io.Writer, quiet bool) error {
	out := bytes.NewBuffer(make([]byte, 0, 4096)) // Shares in clear fit, so one wipe is enough.
	defer func() { clear(out.Bytes()) }()
	prose := io.Writer(out)
	if quiet {
		prose = io.Discard
	}
	format := k.formatKey
	if k.Record != nil {
		format = k.formatShares
	}
	if err := format(out, prose); err != nil {
		return err
	}
	_, err := w.Write(out.Bytes())
	if file, ok := w.(*os.File); ok && err == nil {
		if info, _ := file.Stat(); info != nil && info.Mode().IsRegular() {
			err = file.Sync()
		}
	}
	return warden.Recode(warden.CodeInternal, "writing the output", err)
}

func (k *NewKey) formatKey(out, prose io.Writer) error {
	return k.Text.Use(func(text []byte) error {
		fmt.Fprintf(prose, "\n%s and provide the following key (%s):\n\n    ", k.kind.Use, k.ID)
		fmt.Fprintf(out, "%s\n", text)
		fmt.Fprintf(prose, "\nKeep this key in a password manager. It is shown only once, and without it you cannot %s.\n", k.kind.Loss)
		return nil
	})
}

func (k *NewKey) formatShares(out, prose io.Writer) error {
	fmt.Fprintf(prose, "\n%s and provide %d of the following %d shares of key %s:\n\n", k.kind.Use, k.Record.Threshold, len(k.shares), k.ID)
	for i, share := range k.shares {
		title := fmt.Sprintf("Share %d", i+1)
		if len(k.holders) > 0 {
			title += ", for " + k.holders[i].name
		}
		err := share.Use(func(text []byte) error {
			switch {
			case k.dir != "":
				fmt.Fprintf(prose, "    %s: ", title)
				fmt.Fprintln(out, k.path(i))
				return durable.WriteFile(k.path(i), text, 0o600)
			case len(k.holders) > 0: // age does not read an indented block.
				if i > 0 {
					fmt.Fprintln(prose)
				}
				fmt.Fprintf(prose, "%s:\n", title)
			default:
				fmt.Fprintf(prose, "    %s: ", title)
			}
			_, err := out.Write(text)
			return err
		})
		if err != nil {
			return err
		}
	}
	fmt.Fprintf(prose, "\nGive each share to its holder. The shares cannot be made again, and with fewer than %d you cannot %s.\n", k.Record.Threshold, k.kind.Loss)
	if len(k.holders) > 0 {
		fmt.Fprintln(prose, `A holder opens a share with "age -d -i PRIVATE-KEY FILE", where FILE has the lines from BEGIN to END.`)
	} else {
		fmt.Fprintln(prose, "The shares are not encrypted, so keep no copy of those that you give away.")
	}
	return nil
}

// path returns the file in --share-dir for the share with index i.
func (k *NewKey) path(i int) string {
	extension := "txt"
	if len(k.holders) > 0 {
		extension = "age"
	}
	return filepath.Join(k.dir, fmt.Sprintf("%s%d.%s", k.kind.sharePrefix(k.ID), i+1, extension))
}

func (k Kind) sharePrefix(id string) string { return fmt.Sprintf("%s-%s-share-", k.Purpose, id) }

// ShareFiles returns the paths in dir to which NewKey.Write has written shares of the key with this
// ID. A directory that cannot be read has none.
func (k Kind) ShareFiles(dir, id string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), k.sharePrefix(id)) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}
