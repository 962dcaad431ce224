// Package dashboard tests the page of `wardenctl dashboard` in Chromium: against real daemons, and
// at full size against a real store. A test fails if the browser logs an error or asks another
// host. With WARDEN_TEST_SHOTS=DIR, the tests save screenshots in that folder. `make picture` takes
// the README's picture here.
package dashboard
