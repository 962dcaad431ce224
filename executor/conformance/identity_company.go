package conformance

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"warden/executor"
	"warden/internal/sensitive"
)

// withCompany returns numbered(n) with a company certificate whose first line is cN. The files are
// larger than those with the longest chain and the most and longest names.
func withCompany(n int) executor.IdentityFiles {
	files, padding := numbered(n), bytes.Repeat([]byte("x"), 96<<10)
	files.SVID = append(files.SVID, padding...)
	files.Company = append(fmt.Appendf(nil, "c%d\n", n), padding...)
	files.Derive = func(f executor.IdentityFiles) (derived []executor.DerivedFile, _ error) {
		for _, name := range []string{"combined.pem", "keystore.p12", "pgjdbc.p12", "company-combined.pem", "company.p12"} {
			derived = append(derived, executor.DerivedFile{Name: name, Data: sensitive.New(slices.Clone(f.Company))})
		}
		return derived, nil
	}
	return files
}

// checkCompany checks that the company's files are there at the start, that a restarted daemon
// reads them back, and that they go and come in a running task.
func (s suite) checkCompany(t *testing.T) {
	const show = `show() { head -n 1 /run/identity/company.pem 2>/dev/null || echo none; }; trap show HUP; show; `
	const modes = `cd /run/identity; stat -L -c %a company.pem company-combined.pem company.p12`
	spec := identify(t, s.spec(show+Idle))
	spec.Identity.Files = func() executor.IdentityFiles { return withCompany(0) }
	task, line := s.startFollowed(t, spec)
	expect := func(want string) {
		t.Helper()
		if got := line(); got != want {
			t.Fatalf("the program says %q, want %q", got, want)
		}
	}
	expect("c0")
	says(t, task, modes, "444 400 400")

	adopted := as[executor.Identified](t, s.readopt(t, task))
	files, socket, err := adopted.ResumeIdentity(t.Context())
	must(t, err)
	if socket.Close(); !bytes.Equal(files.Company, withCompany(0).Company) {
		t.Errorf("ResumeIdentity() returns the company certificate %.10q, want the first one", files.Company)
	}
	// The second version without the files reuses the directory of the first version with them.
	for n := 1; n <= 2; n++ {
		renew(t, adopted, n, "SIGHUP")
		expect("none")
	}
	says(t, task, `cd /run/identity; ls . current/ | grep -c company`, "0")
	for n := 3; n <= 4; n++ {
		must(t, adopted.RenewIdentity(t.Context(), withCompany(n), "SIGHUP"))
		expect(fmt.Sprint("c", n))
	}
	says(t, task, modes, "444 400 400")

	// A restarted daemon drops a certificate that does not belong to the SVID.
	files = withCompany(4)
	files.Company, files.Derive = nil, nil
	must(t, adopted.RenewIdentity(t.Context(), files, "SIGHUP"))
	expect("none")
}
