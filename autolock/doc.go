// Package autolock stores a node's keys on disk. It implements the key file (identity/node.key),
// the manager's data encryption key (DEK), and the unlock key that seals both when the cluster is
// autolocked.
//
// The unlock key is an X25519 key pair. A manager seals its own keys to the public half, the
// recipient, with an anonymous nacl/box. It can therefore join, renew its certificate and reseal
// its keys without the private half, which the cluster does not store. An anonymous box does not
// prove who made it or for which purpose. So the plaintext includes the purpose, cluster, node,
// role, key ID, recipient and the hashes of the certificates, and Unlock compares all of them with
// the unencrypted part of the file.
//
// For automatic unlock, the file has a second box, which is sealed to a [HostKey]. The private half
// of that key is in the file too, wrapped by a program (package autolock/program) or a TPM. A
// sealed worker's file has only the box for its host key.
//
// The package does not verify certificate chains (package ca does) and does not open logs. It does
// not choose the recipient, which must come from sealed state and never from an unencrypted file.
// It cannot detect that a whole disk was rolled back. An attacker who can write to the state
// directory of a stopped manager can replace the whole key file. But then the leaf is not the one
// in the node's record, and the DEK cannot open the log.
//
// The key, the certificates and the DEK share one file because they change together. A crash
// between two writes could leave a key without a matching certificate, or a log without its key.
//
// Invariants:
//   - A key file has mode 0600 and is replaced atomically.
//   - A sealed key file reveals no secret (I8, I9).
//   - A file that mixes the blocks of two nodes is refused.
//   - Content that WriteKeyFile would not write is refused, with the file's name and a remedy.
//   - Printing a key never reveals it (I10).
//
// The package trusts the file system to enforce the mode and to honour fsync. It also trusts
// crypto/rand, Tink and golang.org/x/crypto/nacl/box.
//
// References: RFC 7748 (X25519), libsodium's sealed boxes
// (https://doc.libsodium.org/public-key_cryptography/sealed_boxes), RFC 7468 (PEM), RFC 5958 (PKCS
// #8).
package autolock
