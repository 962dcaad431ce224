package signing

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/durable"
	"warden/internal/namelist"
	"warden/remote"
)

func RotateKeyCommand(c *cli.Run) *cobra.Command {
	var fresh string
	cmd := &cobra.Command{
		Use:   "rotate-key [flags] FILE",
		Short: "Add a new key to the key file of a guarded zone",
		Long: `Add a new zone key to the file that "wardenctl zone guard" wrote, after the theft of a node or of the file. The
file keeps the old keys, which still open the old secrets. The command needs no cluster, and prints the steps that put the new key
into use.

If no copy of the file is left, --new writes a file with only a new key. A node with that file cannot open the old secrets.`,
		Example:           "  wardenctl zone rotate-key pci.key\n  wardenctl zone rotate-key --new pci pci.key",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: opt.FileNames,
		RunE: func(_ *cobra.Command, args []string) (err error) {
			var keys *guard.Keys
			if fresh == "" {
				keys, err = rotateKeyFile(args[0])
			} else {
				keys, err = freshKeyFile(c, args[0], fresh)
			}
			if err != nil {
				return err
			}
			c.Println(guard.KeyID(keys.Public()))
			fmt.Fprintf(c.Stderr, rotatedSteps, keys.Zone(), ui.Clean(args[0]))
			if err := rememberRotation(c, keys, args[0]); err != nil {
				c.Warn("nothing will remind you of steps 1 and 2: %v", err)
			} else {
				fmt.Fprintf(c.Stderr, "Until step 2, \"wardenctl zone verify %s\" warns on this machine.\n", keys.Zone())
			}
			if room := keys.Room(); room <= keyRoomLow {
				c.Warn("the file has room for %s: delete the lines of the oldest keys, if no secret needs them",
					namelist.Plural(room, "more key", "more keys"))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&fresh, "new", "", "write a new file for `ZONE`, whose key file is lost")
	return cmd
}

// keyRoomLow is the room in a key file from which a rotation warns.
const keyRoomLow = 6

const rotatedSteps = `%[2]s has a new key, which zone %[1]s does not use yet. Next steps:
  1. Copy the file to each node, but never through a manager, and run there: wardenctl swarm guard --key FILE
     For a node that is sealed to its TPM, copy the output of "wardenctl seal" instead, so that the key is never on its disk.
  2. Sign the new key as an owner, and commit the guard folder: wardenctl zone update --key %[2]s %[1]s
  3. Check that all nodes have the key and the entry: wardenctl zone verify %[1]s
  4. Give each secret a new value: wardenctl secret rotate NAME FILE
  5. Remove the old versions: wardenctl zone tidy %[1]s
  6. Give the file and the newest pin to the hosts that join by themselves: wardenctl zone charter -q %[1]s
After step 2, "wardenctl zone verify %[1]s" and "wardenctl status" warn until no listed secret is sealed to an old key.
`

func ReadKeyFile(path string) (*guard.Keys, error) {
	data, err := ui.ReadFile("reading the zone key", path, guard.KeyFileMax)
	if err != nil {
		return nil, err
	}
	defer clear(data)
	keys, err := guard.ParseKeys(data)
	return keys, warden.Wrap("reading the zone key from "+path, err)
}

func rotateKeyFile(path string) (*guard.Keys, error) {
	keys, err := ReadKeyFile(path)
	if err != nil {
		return nil, err
	}
	if keys, err = keys.Rotated(); err != nil {
		return nil, err
	}
	data := keys.Encode()
	defer clear(data)
	return keys, durable.WriteFile(realPath(path), data, 0o600)
}

func freshKeyFile(c *cli.Run, path, zone string) (*guard.Keys, error) {
	dir, _, err := c.SignerPaths()
	if err := cmp.Or(err, warden.CheckName("zone", zone), CheckNewKeyFile(path, dir)); err != nil {
		return nil, err
	}
	keys, err := guard.NewKeys(zone)
	if err != nil {
		return nil, err
	}
	return keys, CreateKeyFile(path, keys)
}

// CheckNewKeyFile refuses a file that exists, or that lies in the guard folder dir.
func CheckNewKeyFile(path, dir string) error {
	const op = "writing the zone key"
	if _, err := os.Lstat(path); err == nil {
		return warden.Hint(warden.Errorf(warden.CodeExists, op, "%s exists", path), "name a new file; wardenctl never overwrites a key")
	}
	// Some file systems ignore the case of letters.
	below, err := filepath.Rel(strings.ToLower(realPath(dir)), strings.ToLower(realPath(path)))
	if dir != "" && err == nil && filepath.IsLocal(below) {
		return warden.Hint(warden.Errorf(warden.CodeUsage, op, "%s is inside the guard folder, which signers share", path),
			"name a file outside the folder and outside version control")
	}
	return nil
}

// realPath resolves the links in the part of a path that exists.
func realPath(path string) string {
	path = opt.AbsolutePath(path)
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(realPath(parent), filepath.Base(path))
	}
	return path
}

func CreateKeyFile(path string, keys *guard.Keys) error {
	data := keys.Encode()
	defer clear(data)
	return durable.WriteNew("writing the zone key", path, data)
}

// When "zone rotate-key" replaces a zone key on this machine, it writes a note in the user's
// settings folder. The note is a file that holds the path of the key file. Its name is the public
// ID of the replaced key, so the note no longer applies once the owners sign another key.
const (
	rotatedKeysDir = "rotated-keys"
	rotatedNoteMax = 4096
)

// rememberRotation notes that the key file at path has a newer key than its zone.
func rememberRotation(c *cli.Run, keys *guard.Keys, path string) error {
	settings := remote.UserFolder()
	if settings == "" {
		return warden.Errorf(warden.CodeNotFound, "", "this user has no folder for settings")
	}
	// Note both the file's previous key and the key that the guard folder names. The file may be an
	// old copy that lacks the signed key, and this machine may lack the guard folder.
	var outdated []string
	if ids := keys.IDs(); len(ids) > 1 {
		outdated = append(outdated, ids[len(ids)-2])
	}
	if signed, err := signedKey(c, keys.Zone()); err == nil {
		outdated = append(outdated, signed)
	} else if len(outdated) == 0 {
		return err
	}
	dir := settings.Locate(rotatedKeysDir)
	if err := durable.MkdirPrivate(dir); err != nil {
		return err
	}
	for _, id := range outdated {
		if err := durable.WriteFile(filepath.Join(dir, id), []byte(opt.AbsolutePath(path)), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// signedKey returns the ID of the zone key that the guard folder names.
func signedKey(c *cli.Run, zone string) (string, error) {
	unknown := warden.Errorf(warden.CodeNotFound, "", "no guard folder has the charter of zone %s", zone)
	dir, _, err := c.SignerPaths()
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
	settings := remote.UserFolder()
	if settings == "" {
		return ""
	}
	// Most keys have no note.
	path, _ := durable.ReadPrivate(settings.Locate(rotatedKeysDir, guard.KeyID(key)), rotatedNoteMax)
	return string(path)
}
