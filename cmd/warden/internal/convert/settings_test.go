package convert

import (
	"errors"
	"os"
	"strings"
	"testing"

	"warden/test/testcluster"
)

func TestWarnings(t *testing.T) {
	testcluster.Root(t)
	t.Setenv("TMPDIR", "/dev/shm") // The unit hides /tmp.
	dir := t.TempDir()
	sh(t, dir, `umask 022; chmod 755 . ..; mkdir backups own; mkdir -m 700 warden; touch key shared own/key
		chmod 660 key shared; chgrp 99 shared; chown 4711 own; ln -s own link`)
	// This id(1) knows the account.
	if err := testcluster.WriteProgram(dir+"/id", []byte("#!/bin/sh\necho 4711\n")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, c := range []struct {
		to                   Owner
		variable, path, want string // @ stands for dir
	}{
		{account, "WARDEN_BACKUP_DIR", "@/own", ""},
		{account, "WARDEN_BACKUP_DIR", "@/backups", "Set the variable to @/backups/warden"},
		{account, "WARDEN_BACKUP_DIR", "@/backups/new", "Run: install"},
		{account, "WARDEN_BACKUP_DIR", "@/warden/", "Run: install"},
		{account, "WARDEN_BACKUP_DIR", "/usr/local/warden", "cannot write there"},
		{account, "WARDEN_TLS_KEY", "@/key", "chmod g=rX @/key"},
		{account, "WARDEN_TLS_KEY", "@/shared", "a copy"},
		{account, "WARDEN_UNLOCK_PROGRAM", "@/missing", "does not exist"},
		{Owner{}, "WARDEN_TLS_KEY", "@/key", ""},
		{Owner{}, "WARDEN_TLS_KEY", "@/own/key", "root: @/own && chmod go-w @/own"},
		{Owner{}, "WARDEN_BACKUP_DIR", "@/link", "root: @/own "},
	} {
		s := Settings{"WARDEN_KMS_PIN_DIR": dir + "/pins", c.variable: strings.ReplaceAll(c.path, "@", dir)}
		got := strings.ReplaceAll(strings.Join(s.Warnings(c.to), "\n"), dir, "@")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("with %s=%s, Warnings(%v) = %q, want %q", c.variable, c.path, c.to, got, c.want)
		}
	}
}

func TestSealingNeedsTheTPM(t *testing.T) {
	for device, want := range map[string]string{"": "/dev/tpmrm0", "device:/dev/tpmrm1": "/dev/tpmrm1", "/dev/tpmrm2": "/dev/tpmrm2"} {
		s := Settings{"WARDEN_SEAL": "TPM", "WARDEN_TPM2_DEVICE": device, "WARDEN_KMS_PIN_DIR": t.TempDir()}
		if got := s.needs(); len(got) != 1 || got[0].path != want {
			t.Errorf("with the device %q, needs() = %v, want only %s", device, got, want)
		}
	}
}

func TestAddSettingsKeepsTheAdminsFile(t *testing.T) {
	file, link := t.TempDir()+"/warden/environment", t.TempDir()+"/link"
	add := func(path, want string, mode os.FileMode) {
		t.Helper()
		if err := AddSettings(path, []string{"A=1", "B=2"}); err != nil {
			t.Fatal(err)
		}
		got, _ := os.ReadFile(file)
		if info, _ := os.Stat(file); string(got) != want || info.Mode() != mode {
			t.Errorf("AddSettings(%s) = %q with %v, want %q with %v", path, got, info.Mode(), want, mode)
		}
	}
	add(file, "A=1\nB=2\n", 0o600)
	if err := errors.Join(os.WriteFile(file, []byte("# mine\nC=3"), 0), os.Chmod(file, 0o640), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	add(link, "# mine\nC=3\n\nA=1\nB=2\n", 0o640)
}
