package main

import (
	"cmp"
	"path/filepath"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/durable"
	"warden/remote"
)

// This file remembers which zone keys "zone rotate-key" has outdated on this machine. Each has a
// note among the user's settings. The note is named after the public ID of the outdated key, so it
// stops counting when the owners sign another key. It holds the path of the key file.

const (
	rotatedKeysDir = "rotated-keys"
	rotatedNoteMax = 4096
)

// rememberRotation notes that the key file at path has a newer key than its zone.
func (c *cli) rememberRotation(keys *guard.Keys, path string) error {
	settings := string(remote.UserFolder())
	if settings == "" {
		return warden.Errorf(warden.CodeNotFound, "", "this user has no folder for settings")
	}
	// Note both the file's previous key and the key that the guard folder names. The file may be an
	// old copy that lacks the signed key, and this machine may lack the guard folder.
	var outdated []string
	if ids := keys.IDs(); len(ids) > 1 {
		outdated = append(outdated, ids[len(ids)-2])
	}
	if signed, err := c.signedKey(keys.Zone()); err == nil {
		outdated = append(outdated, signed)
	} else if len(outdated) == 0 {
		return err
	}
	dir := filepath.Join(settings, rotatedKeysDir)
	if err := durable.MkdirPrivate(dir); err != nil {
		return err
	}
	for _, id := range outdated {
		if err := durable.WriteFile(filepath.Join(dir, id), []byte(absolutePath(path)), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// signedKey returns the ID of the zone key that the guard folder names.
func (c *cli) signedKey(zone string) (string, error) {
	unknown := warden.Errorf(warden.CodeNotFound, "", "no guard folder has the charter of zone %s", zone)
	dir, _, err := c.signerPaths()
	if err != nil || dir == "" {
		return "", cmp.Or[error](err, unknown)
	}
	z, err := signer.OpenZone(dir, zone)
	if err != nil || z.Charter().Length() == 0 {
		return "", cmp.Or[error](err, unknown)
	}
	return guard.KeyID(z.Charter().Rules().GetKey()), nil
}

// rotatedKeyFile returns the path of the file to which this user has added a successor of the key,
// or "".
func rotatedKeyFile(key *api.ZonePublicKey) string {
	settings := string(remote.UserFolder())
	if settings == "" {
		return ""
	}
	// Most keys have no note.
	path, _ := durable.ReadPrivate(filepath.Join(settings, rotatedKeysDir, guard.KeyID(key)), rotatedNoteMax)
	return string(path)
}
