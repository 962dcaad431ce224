package convert

import (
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
