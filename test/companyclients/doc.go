// Package companyclients shows which of Debian's programs accept the leaves of a company CA, and
// which accept the certificates that a thief of its key could make. docs/secure/company-ca.md
// relies on these results. With -v, the tests print each program's version and reasons.
//
// The tests start no cluster. Each program runs in a network namespace that has only loopback.
package companyclients
