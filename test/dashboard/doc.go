// Package dashboard tests the page of `wardenctl dashboard` in Chromium: against real daemons, and
// at full size against a real store. `make picture` takes the README's picture here.
package dashboard
