package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"warden"
	"warden/internal/durable"
	"warden/internal/invisible"
	"warden/internal/lazy"
	"warden/internal/shellword"
	"warden/internal/textfile"
)

// Default is the name of the built-in context, which stands for the local socket and has no file.
const Default = "default"

// Folder is the path of the folder with an operator's contexts. The empty Folder has no contexts.
//
//	current               the name of the current context
//	contexts/NAME.json    a Context
//	contexts/NAME.lock    shared by handshakes, exclusive for changes of NAME.json
//	contexts/NAME.renew   exclusive for a whole renewal
//	contexts/.lock        exclusive for writing "current"
//	logins/ID             the key of a login that has not succeeded yet
//	logins/lock           exclusive for a whole login
//	sealed/HASH           the digest of a secret that this user sealed: see package guard/deploy
//	sockets/NAME.sock     the socket of `wardenctl docker serve`
type Folder string

var validName = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9_.@+-]{0,127}$`)

// CheckName refuses a name that a stored context cannot have. Errors: CodeUsage.
func CheckName(name string) error {
	switch {
	case strings.EqualFold(name, Default):
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "the context %q is built in, and stands for the local socket", Default), "name another context")
	case invisible.First(name) != "":
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "a context cannot have this name: it has %s", invisible.First(name)),
			"type the name again")
	case !validName().MatchString(name) || IsPath(name) || !filepath.IsLocal(name):
		// Windows reserves names such as "nul".
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "a context cannot have this name"),
			"use up to 128 letters, digits and the characters _.@+-, begin with a letter or digit, and do not end with .json")
	}
	return nil
}

// IsPath reports whether a reference to a context is the path of an exported file, and not a name.
func IsPath(reference string) bool {
	return strings.ContainsAny(reference, `/\`) || strings.HasSuffix(reference, ".json")
}

// path returns the path of a context's file, or of a lock beside that file.
func (f Folder) path(name, suffix string) string {
	return strings.TrimSuffix(f.Locate("contexts", name+".json"), ".json") + suffix
}

// erase removes a file from the folder, and from the roaming profile. The second call of Locate
// returns the roaming copy, because the folder's own file is gone by then.
func (f Folder) erase(elements ...string) error {
	if err := durable.RemoveAll(f.Locate(elements...)); err != nil || f.roaming() == f {
		return err
	}
	return durable.RemoveAll(f.Locate(elements...))
}

// prepare creates a private folder inside f.
func (f Folder) prepare(sub string) error {
	if f == "" {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "this user has no folder for settings"), "set HOME, or name a folder in WARDEN_CONFIG")
	}
	return durable.MkdirPrivate(filepath.Join(string(f), sub))
}

// Names returns the sorted names of the stored contexts.
func (f Folder) Names() (names []string, err error) {
	if f == "" {
		return nil, nil
	}
	for _, folder := range slices.Compact([]Folder{f, f.roaming()}) {
		entries, err := os.ReadDir(filepath.Join(string(folder), "contexts"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, durable.InputError("listing the contexts", err)
		}
		for _, e := range entries {
			if name, ok := strings.CutSuffix(e.Name(), ".json"); ok && CheckName(name) == nil {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// Read returns the context with this name, or the exported context at this path. Errors:
// CodeNotFound, CodeUsage, CodePermissions, and those of Parse.
func (f Folder) Read(reference string) (*Context, error) {
	if IsPath(reference) {
		return readExported(reference)
	}
	if err := CheckName(reference); err != nil {
		return nil, err
	}
	path := f.path(reference, ".json")
	data, mode, err := readFile(path, FileMax)
	op := "reading context " + reference + " from " + path
	switch {
	case f == "" || errors.Is(err, fs.ErrNotExist):
		return nil, noContext(reference)
	case err != nil:
		return nil, durable.InputError(op, err)
	case mode&0o077 != 0 && runtime.GOOS != "windows":
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, op, "mode %04o lets other users read the key", mode),
			"run `chmod 600 "+shellword.Quote(path)+"`; "+
				"if others could read the file, ask an admin to remove the key and to invite you again")
	}
	c, err := Parse(data)
	if warden.CodeOf(err) == warden.CodeCorrupt {
		err = warden.Hint(err, "put back a sound copy of the file; "+
			"or delete the context and its key with `wardenctl context rm "+reference+"`, then log in with a new invitation")
	}
	return c, warden.Wrap(op, err)
}

// readExported accepts any mode, because CI systems choose the modes of the files that they mount.
func readExported(path string) (*Context, error) {
	data, _, err := readFile(path, FileMax)
	if err != nil {
		return nil, durable.InputError("reading the context", err)
	}
	c, err := Parse(data)
	if err == nil {
		err = c.checkCopy()
	} else if warden.CodeOf(err) == warden.CodeCorrupt {
		err = warden.Hint(err, "write the file again with `wardenctl context export`")
	}
	return c, warden.Wrap("reading the context from "+path, err)
}

// checkCopy refuses a context that must not exist twice.
func (c *Context) checkCopy() error {
	if c.Static {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "its key is replaced every day, so a copy would stop working and raise an alarm"),
		fmt.Sprintf("log in on each machine with an invitation of its own; for CI, ask for `wardenctl operator invite %s --static`", c.Operator))
}

func noContext(name string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no context %q", name),
		"see `wardenctl context ls`, and choose one with `wardenctl context use NAME`")
}

// readFile returns up to limit+1 bytes of a file, and the file's permission bits.
func readFile(path string, limit int64) ([]byte, fs.FileMode, error) {
	file, err := openToRead(path)
	if err != nil {
		return nil, 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, 0, err
	}
	data, err := io.ReadAll(io.LimitReader(file, limit+1))
	return data, info.Mode().Perm(), err
}

// writeContext stores a context. The caller holds the context's exclusive lock.
func writeContext(path string, c *Context) error {
	data, err := Format(c)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, data, 0o600)
}

// update changes a stored context under its exclusive lock. change reports whether there is
// something to write. Errors: CodeConflict if another login has taken the name.
func (f Folder) update(ctx context.Context, name, keyID string, change func(*Context) bool) (*Context, error) {
	unlock, err := lock(ctx, f.path(name, ".lock"), exclusive)
	if err != nil {
		return nil, err
	}
	defer unlock()
	c, err := f.Read(name)
	switch {
	case err != nil:
		return nil, err
	case c.KeyID != keyID:
		return nil, warden.Errorf(warden.CodeConflict, "", "another login has replaced context %s", name)
	case change(c):
		err = writeContext(f.path(name, ".json"), c)
	}
	return c, err
}

// add stores a new context. It replaces a context only of the same operator at the same cluster.
// Errors: CodeExists.
func (f Folder) add(ctx context.Context, name string, c *Context) error {
	if err := cmp.Or(CheckName(name), f.prepare("contexts")); err != nil {
		return err
	}
	unlock, err := lock(ctx, f.path(name, ".lock"), exclusive)
	if err != nil {
		return err
	}
	defer unlock()
	old, err := f.Read(name)
	if warden.CodeOf(err) != warden.CodeNotFound && (err != nil || old.ClusterID != c.ClusterID || old.Operator != c.Operator) {
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "context %s exists, and is damaged or belongs to another operator or cluster", name),
			"repeat the command with another name, or first delete that context's key with `wardenctl context rm "+name+"`")
	}
	if old != nil && old.Issuer == "" && c.Issuer != "" {
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "context %s was made with an invitation, and works without the provider", name),
			"repeat the command with another --name")
	}
	if old != nil { // A new login must not make wardenctl forget which zones are guarded.
		c.GuardDir, c.SignKey = cmp.Or(old.GuardDir, c.GuardDir), cmp.Or(old.SignKey, c.SignKey)
	}
	// A new key never goes into the roaming profile.
	former, path := f.path(name, ".json"), filepath.Join(string(f), "contexts", name+".json")
	if err := writeContext(path, c); err != nil || former == path {
		return err
	}
	return durable.RemoveAll(former)
}

// SetSigner changes GuardDir and SignKey of a stored context. A nil argument leaves its setting as
// it is. Errors: those of Read.
func (f Folder) SetSigner(ctx context.Context, name string, guardDir, signKey *string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	old, err := f.Read(name)
	if err != nil {
		return err
	}
	_, err = f.update(ctx, name, old.KeyID, func(c *Context) bool {
		c.GuardDir, c.SignKey = *cmp.Or(guardDir, &c.GuardDir), *cmp.Or(signKey, &c.SignKey)
		return true
	})
	return err
}

// Export returns a file that Import and Read accept. Errors: those of Read, and CodeInvalid unless
// the key is static.
func (f Folder) Export(name string) ([]byte, error) {
	c, err := f.Read(name)
	if err != nil {
		return nil, err
	}
	if err := c.checkCopy(); err != nil {
		return nil, warden.Wrap("exporting context "+name, err)
	}
	return Format(c)
}

// Import stores an exported context under a name. Errors: those of Parse, CodeExists, and
// CodeInvalid unless the key is static.
func (f Folder) Import(ctx context.Context, name string, data []byte) error {
	c, err := Parse(data)
	if err == nil {
		err = c.checkCopy()
	}
	if err != nil {
		return warden.Wrap("importing the context", err)
	}
	return f.add(ctx, name, c)
}

// Remove deletes a context, even a damaged one. The cluster keeps its record of the key. If the
// context was the current one, Default becomes current.
func (f Folder) Remove(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	if !f.has(name) {
		return noContext(name)
	}
	unlock, err := lock(ctx, f.path(name, ".lock"), exclusive)
	if err != nil {
		return err
	}
	defer unlock() // The lock's file stays, because other commands may be waiting for the lock.
	if current, _ := f.Current(); current == name {
		if err := f.Use(Default); err != nil {
			return err
		}
	}
	return f.erase("contexts", name+".json")
}

// Current returns the name of the current context. It returns Default if this user cannot enter the
// folder, as after a change of the user that has kept HOME.
func (f Folder) Current() (string, error) {
	path := f.Locate("current")
	if _, err := os.Stat(path); f == "" || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return Default, nil
	}
	data, _, err := readFile(path, 1<<10)
	if err != nil {
		return "", durable.InputError("reading the name of the current context", err)
	}
	name := string(bytes.TrimSpace(textfile.Decode(data)))
	if name != Default && CheckName(name) != nil {
		return "", warden.Hint(warden.Errorf(warden.CodeCorrupt, "reading "+path, "the file does not hold the name of a context"),
			"choose a context with `wardenctl context use NAME`")
	}
	return name, nil
}

// Use makes a context the current one. Errors: those of Read.
func (f Folder) Use(name string) error {
	if name == Default {
		if f == "" {
			return nil
		}
		return f.erase("current")
	}
	if err := CheckName(name); err != nil {
		return err
	}
	if _, err := f.Read(name); err != nil {
		return err
	}
	if f.roaming() != f { // The roaming profile may hold all contexts.
		if err := f.prepare("contexts"); err != nil {
			return err
		}
	}
	// Without the lock, two commands could remove each other's temporary file.
	unlock, err := lock(context.Background(), f.path("", ".lock"), exclusive)
	if err != nil {
		return err
	}
	defer unlock()
	return durable.WriteFile(filepath.Join(string(f), "current"), []byte(name+"\n"), 0o600)
}

// has reports whether the folder has a file for a context with this name.
func (f Folder) has(name string) bool {
	if f == "" || CheckName(name) != nil {
		return false
	}
	_, err := os.Lstat(f.path(name, ".json"))
	return err == nil
}
