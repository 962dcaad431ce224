package convert

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"warden"
	"warden/internal/durable"
	"warden/internal/hostprog"
	"warden/internal/keys/tpm"
	"warden/internal/shellword"
	"warden/internal/typed"
)

// SettingsFile is where the units find their variables.
const SettingsFile = "/etc/warden/environment"

// Settings are the variables that the units give the daemon.
type Settings map[string]string

// ReadSettings reads the variables that have one line each. A missing file has none.
func ReadSettings() Settings {
	text, _ := os.ReadFile(SettingsFile)
	s := Settings{}
	for _, m := range regexp.MustCompile(`(?m)^[ \t]*(\w+)[ \t]*=(.*)`).FindAllStringSubmatch(string(text), -1) {
		s[m[1]] = strings.Trim(strings.TrimSpace(m[2]), `"'`)
	}
	return s
}

// Has reports whether a variable is set, even to an empty value.
func (s Settings) Has(name string) bool { _, ok := s[name]; return ok }

// AddSettings appends lines to a file of variables, atomically and durably. The file keeps its
// text, mode and owner, and a link stays a link. A new file is private, as it may get credentials.
func AddSettings(path string, lines []string) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	text, err := os.ReadFile(path)
	if dir := filepath.Dir(path); os.IsNotExist(err) {
		err = cmp.Or(os.MkdirAll(dir, 0o755), durable.SyncDir(filepath.Dir(dir)))
	}
	if err != nil {
		return err
	}
	if len(text) > 0 { // The empty line ends a last line that a backslash continues.
		text = []byte(strings.TrimSuffix(string(text), "\n") + "\n\n")
	}
	stat := syscall.Stat_t{Mode: 0o600}
	exists := syscall.Stat(path, &stat) == nil
	err = durable.WriteFile(path, append(text, strings.Join(lines, "\n")+"\n"...), os.FileMode(stat.Mode).Perm())
	if err != nil || !exists {
		return err
	}
	return os.Lchown(path, int(stat.Uid), int(stat.Gid))
}

// A need is a path that the daemon uses.
type need struct {
	variable, path string
	test           string // the operator of test(1) that must hold
}

func (s Settings) needs() (all []need) {
	s = maps.Clone(s)
	s["WARDEN_KMS_PIN_DIR"] = cmp.Or(s["WARDEN_KMS_PIN_DIR"], "/etc/warden/pins")
	// The loop covers a device that is given as a plain path.
	if device := s[tpm.DeviceVariable]; strings.EqualFold(s["WARDEN_SEAL"], "tpm") && !filepath.IsAbs(device) {
		all = append(all, need{"WARDEN_SEAL", tpm.Path(device), "-r"})
	}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		path := strings.TrimPrefix(strings.TrimPrefix(s[name], "file://"), "unix://")
		if !filepath.IsAbs(path) {
			continue
		}
		switch name {
		// converted, or only for tasks
		case "WARDEN_STATE_DIR", "WARDEN_LOG_TLS_DIR", "DOCKER_HOST":
		case "WARDEN_BACKUP_DIR":
			all = append(all, need{name, path, "-w"})
		case "WARDEN_SOCKET", "WARDEN_DOCKER_SOCKET":
			if dir := filepath.Dir(path); strings.TrimPrefix(dir, "/var") != filepath.Dir(warden.DefaultSocket) {
				all = append(all, need{name, dir, "-w"})
			}
		case "WARDEN_UNLOCK_PROGRAM":
			all = append(all, need{name, path, "-x"})
			if filepath.Base(path) == "unlock-tpm2" && !filepath.IsAbs(s["WARDEN_TPM2_DEVICE"]) {
				all = append(all, need{name, "/dev/tpmrm0", "-r"})
			}
		case "WARDEN_KMS_PIN_DIR":
			pins, _ := os.ReadDir(path)
			for _, pin := range pins {
				all = append(all, need{name, filepath.Join(path, pin.Name()), "-O"})
			}
		default:
			all = append(all, need{name, path, "-r"})
		}
	}
	return all
}

func isIn(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path+"/", dir+"/") })
}

// isHidden reports whether warden-manager.service hides a path from the daemon.
func isHidden(path string) bool { return isIn(path, "/home", "/root", "/run/user", "/tmp", "/var/tmp") }

// isReadOnly reports whether the daemon must write where warden-manager.service forbids it.
func (n need) isReadOnly() bool {
	return n.test == "-w" && isIn(n.path, "/etc", "/usr", "/boot", "/efi")
}

// firstOwned returns the real path of the topmost file or folder on path that belongs to one of the
// users, or "". That user can replace everything below it, also with links.
func firstOwned(path string, users []uint32) (owned string) {
	for ; path != "/"; path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && slices.Contains(users, info.Sys().(*syscall.Stat_t).Uid) {
			owned, _ = filepath.EvalSymlinks(path)
		}
	}
	return owned
}

// Warnings names the settings that will not work for the new owner, each with its remedy. For root,
// it names the files that the account can still change. The files themselves stay as they are,
// because other programs may use them.
func (s Settings) Warnings(to Owner) (warnings []string) {
	account := ids("-u")
	for _, n := range s.needs() {
		_, err := os.Stat(n.path)
		if to.UID == 0 {
			if path := firstOwned(n.path, account); path != "" {
				warnings = append(warnings, fmt.Sprintf("%s (%s) still belongs to %s. Check its content, and run: "+
					"chown -h root: %[4]s && chmod go-w %[4]s", path, n.variable, Account, shellword.Quote(path)))
			}
		} else if (err == nil || n.test != "-r") && (isHidden(n.path) || n.isReadOnly() || !to.can(n.test, n.path)) {
			warnings = append(warnings, fmt.Sprintf("%s cannot use %s (%s). %s", Account, n.path, n.variable, n.remedy(to)))
		}
	}
	for _, name := range []string{"WARDEN_LISTEN", "WARDEN_DOCKER_LISTEN", "WARDEN_METRICS", "WARDEN_CRL"} {
		if port, _ := typed.Count[int](s[name][strings.LastIndex(s[name], ":")+1:]); to.UID != 0 && port > 0 && port < 1024 {
			warnings = append(warnings, fmt.Sprintf("%s cannot open port %d (%s). Choose a port above 1023", Account, port, name))
		}
	}
	return warnings
}

// CheckStateDir refuses a state directory that the account could not reach under its unit.
func CheckStateDir(dir string, account Owner) error {
	if isHidden(dir) || !account.can("-x", filepath.Dir(dir)) {
		return warden.Hint(warden.Errorf(warden.CodePermissions, "", "%s cannot reach %s", managerUnit, dir),
			"stop the daemon, move the folder to "+warden.DefaultStateDir+", and remove WARDEN_STATE_DIR from "+SettingsFile)
	}
	return nil
}

// can runs test(1) as the account, so that the kernel judges groups and ACLs.
func (o Owner) can(test, path string) bool {
	cmd := exec.Command("test", test, path)
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true,
		Credential: &syscall.Credential{Uid: uint32(o.UID), Gid: uint32(o.GID), Groups: ids("-G")}}
	return cmd.Run() == nil
}

// remedy says how the account gets access. It takes nothing away from other programs.
func (n need) remedy(account Owner) string {
	path, parent := shellword.Quote(n.path), filepath.Dir(filepath.Clean(n.path))
	var stat syscall.Stat_t
	exists := syscall.Stat(n.path, &stat) == nil
	switch _, err := os.Stat(parent); {
	case strings.HasSuffix(n.variable, "_SOCKET"):
		return "Choose a path in " + filepath.Dir(warden.DefaultSocket)
	case isHidden(n.path):
		return "Its unit hides home folders and temporary folders, so choose another place"
	case n.isReadOnly():
		return "Its unit cannot write there, so choose a folder such as /var/backups/warden"
	case strings.HasPrefix(n.path, "/dev/tpm"):
		return "The group tss has full control of the TPM. Run: " + hostprog.Find("usermod") + " -aG tss " + Account
	case err == nil && !account.can("-x", parent):
		return "Let the account enter " + parent + ", and run `warden convert` again"
	case n.test == "-w" && exists && !strings.Contains(filepath.Base(n.path), "warden"):
		return "Other programs may use this folder. Set the variable to " + filepath.Join(n.path, "warden") + ", and run `warden convert` again"
	case n.test == "-w":
		return "Run: install -d -m 700 -o " + Account + " " + path
	case n.test == "-O":
		return "Run: chown " + Account + " " + path
	case !exists:
		return "The file does not exist"
	case stat.Gid != 0 && int(stat.Gid) != account.GID:
		return "Other programs may need its group. Set the variable to a copy that has the group " + Account
	}
	return "Run: chgrp " + Account + " " + path + " && chmod g=rX " + path
}
