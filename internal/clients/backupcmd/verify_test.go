package backupcmd

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/backup"
	"warden/internal/keys/companyca"
	"warden/internal/state/backupfile"
	"warden/store"
	"warden/store/storetest"
	"warden/test/backuptest"
	"warden/test/companytest"
)

func TestVerifyNamesTheCompanyCA(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, now := backuptest.New(t), time.Now()
	record := api.Clone(c.View().Cluster())
	check(companyca.Request(record, &api.CompanyLimits{Domains: []string{"shop.example.org"}}, now))
	certs := companytest.New(t, now).Sign(t, record.CompanyCa.Request.Csr, now, time.Hour)
	check(companyca.Install(record, &api.CompanyInstall{Certs: certs}, now))
	storetest.Propose(t, c.Store, store.Put(record, record.Meta.Version))

	var file, out bytes.Buffer
	check(backup.Write(t.Context(), &file, c.Source()))
	f, err := backupfile.Open(bytes.NewReader(file.Bytes()), c.Key)
	check(f, err)
	check(nil, writeVerified(&out, f, ""))
	if want := "Company CA:     serial " + record.CompanyCa.Newest().Serial + ", valid until "; !strings.Contains(out.String(), want) {
		t.Errorf("verify prints\n%s\nwant %q", &out, want)
	}
}
