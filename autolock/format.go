package autolock

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/pem"
	"maps"
	"slices"
	"strconv"

	"warden"
)

// A key file consists of these PEM blocks, in this order:
//
//	WARDEN KEY FILE          headers Version, Cluster, Node and Role;
//	                         Recipient and Key-Id if the file is sealed;
//	                         Lock-Generation and Dek-Generation unless they are 0;
//	                         in version 4: Guarded and Key-Was-Clear if they apply
//	CERTIFICATE …            leaf, issuing CA, root
//	PRIVATE KEY              if not sealed: the node key as PKCS #8
//	WARDEN DEK               if not sealed, on managers: a Tink keyset; headers Cluster and Node
//	WARDEN SEALED IDENTITY   if sealed: an anonymous box with the node key and the DEK
//	WARDEN HOST KEY          in versions 2 and 4: 32 bytes of public key, then the wrapped half
//	WARDEN SEALED IDENTITY   in versions 2 and 4: the keys in a box for the host key
//	WARDEN DIGEST            SHA-256 of all preceding bytes; detects damage, but not tampering
//
// Only a manager's file with a host key has version 2, so that older daemons can read all other
// files. The file of a guarded node has version 3 and the blocks of version 1. Older daemons must
// refuse that file, because they would obey the managers.
//
// The file of a sealed worker has version 4. Its only box is that for the host key, and has the
// zone keys in the place of the DEK.
const (
	blockHeader = "WARDEN KEY FILE"
	blockCert   = "CERTIFICATE"
	blockKey    = "PRIVATE KEY"
	blockDEK    = "WARDEN DEK"
	blockSealed = "WARDEN SEALED IDENTITY"
	blockHost   = "WARDEN HOST KEY"
	blockDigest = "WARDEN DIGEST"

	version        = "1"
	versionHost    = "2"
	versionGuarded = "3"
	versionWorker  = "4"

	headerLock     = "Lock-Generation"
	headerDEK      = "Dek-Generation"
	headerGuarded  = "Guarded"
	headerWasClear = "Key-Was-Clear"
)

const opParse = "parsing"

// formatKeyFile returns the content of the key file, which the caller must wipe. Errors:
// CodeInvalid, CodeForeign.
func formatKeyFile(id Identity, to *Recipient) ([]byte, error) {
	if to != nil && id.Role != roleManager {
		return nil, warden.Errorf(warden.CodeInvalid, "formatting", "the file of a %s is never sealed to the unlock key", id.Role)
	}
	if to == nil && id.HostKey != nil && !id.IsSealedWorker() {
		return nil, warden.Errorf(warden.CodeInvalid, "formatting", "only a sealed file can have a host key")
	}
	blocks := []*pem.Block{{Type: blockHeader, Headers: headers(id, to)}}
	for _, cert := range id.Chain {
		blocks = append(blocks, &pem.Block{Type: blockCert, Bytes: cert})
	}
	var file []byte
	err := keysOf(id, func(nodeKey, dek []byte) error {
		// Run the reader's checks, so that a bad file never prevents the next start.
		checked, err := withKeys(id, nodeKey, dek)
		checked.Key.Wipe()
		checked.ZoneKeys.Wipe()
		if err != nil {
			return err
		}
		switch {
		case to != nil:
			sealed, err := seal(binding(id, *to), nodeKey, dek, *to)
			if err != nil {
				return err
			}
			blocks = append(blocks, &pem.Block{Type: blockSealed, Bytes: sealed})
		case id.IsSealedWorker():
		case id.Role == roleManager:
			blocks = append(blocks, &pem.Block{Type: blockKey, Bytes: nodeKey}, &pem.Block{Type: blockDEK, Headers: dekHeaders(id), Bytes: dek})
		default:
			blocks = append(blocks, &pem.Block{Type: blockKey, Bytes: nodeKey})
		}
		if h := id.HostKey; h != nil {
			sealed, err := seal(binding(id, *cmp.Or(to, &h.recipient)), nodeKey, dek, h.recipient)
			if err != nil {
				return err
			}
			blocks = append(blocks, &pem.Block{Type: blockHost, Bytes: slices.Concat(h.recipient[:], h.wrapped)}, &pem.Block{Type: blockSealed, Bytes: sealed})
		}
		file = encode(blocks)
		return nil
	})
	if warden.CodeOf(err) == warden.CodeCorrupt {
		// The fault lies in the caller's arguments, not in a file.
		err = warden.Recode(warden.CodeInvalid, "", err)
	}
	if err != nil {
		return nil, err
	}
	file = append(file, digest(file)...)
	if len(file) > warden.KeyFileMax {
		return nil, warden.Errorf(warden.CodeInvalid, "formatting", "%d bytes; the limit is %d", len(file), warden.KeyFileMax)
	}
	return file, nil
}

// ParseKeyFile parses the content of a key file; ReadKeyFile reads one from disk. It does not
// retain data. It accepts only the exact output of WriteKeyFile, so it refuses other encodings of a
// block, duplicate or unknown blocks, and text between or after the blocks. Errors: CodeCorrupt,
// CodeForeign, CodeUnsupported.
func ParseKeyFile(data []byte) (*KeyFile, error) {
	blocks, err := decode(data)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, b := range blocks {
			if b.Type == blockKey || b.Type == blockDEK {
				clear(b.Bytes)
			}
		}
	}()
	head, blocks := blocks[0], blocks[1:]
	id := Identity{ClusterID: head.Headers["Cluster"], NodeID: head.Headers["Node"], Role: head.Headers["Role"]}
	id.Guarded = head.Headers["Version"] == versionGuarded || head.Headers[headerGuarded] != ""
	id.KeyWasClear = head.Headers[headerWasClear] != ""
	// A missing header means 0. The comparison of headers below catches a malformed number.
	id.LockGeneration, _ = strconv.ParseUint(head.Headers[headerLock], 10, 64)
	id.DEKGeneration, _ = strconv.ParseUint(head.Headers[headerDEK], 10, 64)
	var to *Recipient
	if text, sealed := head.Headers["Recipient"]; sealed {
		public, err := warden.ParseBase36(text, keySize, keyWidth)
		if err != nil {
			return nil, warden.Errorf(warden.CodeCorrupt, opParse, "the recipient does not parse")
		}
		to = (*Recipient)(public)
	}
	var hostBox []byte
	if (to != nil || id.Role == roleWorker) && endsWithHostKey(blocks) {
		n := len(blocks) - 2
		id.HostKey = &HostKey{Recipient(blocks[n].Bytes), blocks[n].Bytes[keySize:]}
		hostBox, blocks = blocks[n+1].Bytes, blocks[:n]
	}
	if !maps.Equal(head.Headers, headers(id, to)) || len(head.Bytes) != 0 {
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "the header does not parse")
	}
	for len(blocks) > 0 && blocks[0].Type == blockCert && len(blocks[0].Headers) == 0 {
		id.Chain = append(id.Chain, blocks[0].Bytes)
		blocks = blocks[1:]
	}
	if _, err := checkClear(id); err != nil {
		return nil, err
	}
	file := &KeyFile{ClusterID: id.ClusterID, NodeID: id.NodeID, Role: id.Role, Chain: id.Chain, Guarded: id.Guarded, identity: id, hostBox: hostBox}
	switch {
	case to != nil && id.Role == roleManager && are(blocks, blockSealed):
		file.Locked, file.KeyID, file.recipient, file.box = true, to.KeyID(), *to, blocks[0].Bytes
		return file, nil
	case to == nil && id.IsSealedWorker() && len(blocks) == 0:
		file.Locked, file.recipient = true, id.HostKey.recipient
		return file, nil
	case to == nil && id.Role == roleManager && are(blocks, blockKey, blockDEK):
		if !maps.Equal(blocks[1].Headers, dekHeaders(id)) {
			return nil, warden.Errorf(warden.CodeForeign, opParse, "the DEK belongs to another node")
		}
		file.identity, err = withKeys(id, blocks[0].Bytes, blocks[1].Bytes)
	case to == nil && id.Role == roleWorker && id.HostKey == nil && are(blocks, blockKey):
		file.identity, err = withKeys(id, blocks[0].Bytes, nil)
	default:
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "its PEM blocks are not those of a %s's key file", id.Role)
	}
	if err != nil {
		return nil, err
	}
	return file, nil
}

// endsWithHostKey reports whether the last two of several blocks are a host key and the box that is
// sealed to that key. The block of a host key holds the public half, and then the wrapped half.
func endsWithHostKey(blocks []*pem.Block) bool {
	if len(blocks) <= 2 {
		return false
	}
	last := blocks[len(blocks)-2:]
	hasWrappedHalf := len(last[0].Bytes) > keySize
	return are(last, blockHost, blockSealed) && hasWrappedHalf
}

// headers returns the headers of the first block.
func headers(id Identity, to *Recipient) map[string]string {
	h := map[string]string{"Version": version, "Cluster": id.ClusterID, "Node": id.NodeID, "Role": id.Role}
	if to != nil {
		h["Recipient"], h["Key-Id"] = warden.Base36(to[:], keyWidth), to.KeyID()
	}
	switch {
	case id.IsSealedWorker():
		h["Version"] = versionWorker
		if id.Guarded {
			h[headerGuarded] = "yes"
		}
		if id.KeyWasClear {
			h[headerWasClear] = "yes"
		}
	case id.Guarded:
		h["Version"] = versionGuarded
	case id.HostKey != nil:
		h["Version"] = versionHost
	}
	for name, generation := range map[string]uint64{headerLock: id.LockGeneration, headerDEK: id.DEKGeneration} {
		if generation != 0 {
			h[name] = strconv.FormatUint(generation, 10)
		}
	}
	return h
}

func dekHeaders(id Identity) map[string]string {
	return map[string]string{"Cluster": id.ClusterID, "Node": id.NodeID}
}

// are reports whether the blocks have exactly these types, and only the DEK block has headers.
func are(blocks []*pem.Block, types ...string) bool {
	return slices.EqualFunc(blocks, types, func(b *pem.Block, t string) bool {
		return b.Type == t && (len(b.Headers) == 0 || t == blockDEK)
	})
}

// decode checks the digest block of a file and returns the blocks before it, of which there is at
// least one. Errors: CodeCorrupt, CodeUnsupported.
func decode(data []byte) ([]*pem.Block, error) {
	if len(data) > warden.KeyFileMax {
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "%d bytes; the limit is %d", len(data), warden.KeyFileMax)
	}
	var blocks []*pem.Block
	for rest := data; len(rest) > 0; {
		var b *pem.Block
		b, rest = pem.Decode(rest)
		if b == nil {
			return nil, warden.Errorf(warden.CodeCorrupt, opParse, "unexpected content after PEM block %d", len(blocks))
		}
		blocks = append(blocks, b)
	}
	if len(blocks) < 2 || blocks[0].Type != blockHeader {
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "it does not start like a key file")
	}
	if v := blocks[0].Headers["Version"]; !slices.Contains([]string{version, versionHost, versionGuarded, versionWorker}, v) {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, opParse, "its version is %.20q; this version of Warden reads %q to %q", v, version, versionWorker),
			"use the version of Warden that wrote the file, or a newer one")
	}
	encoded := encode(blocks)
	canonical := bytes.Equal(encoded, data) // pem.Decode is lenient
	clear(encoded)
	if !canonical {
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "the file is damaged or was edited")
	}
	body, last := blocks[:len(blocks)-1], blocks[len(blocks)-1]
	if last.Type != blockDigest {
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "its end is missing")
	}
	before := data[:len(data)-len(encode([]*pem.Block{last}))]
	if !bytes.Equal(digest(before), data[len(before):]) {
		return nil, warden.Errorf(warden.CodeCorrupt, opParse, "the file is damaged or was edited: its digest does not match")
	}
	return body, nil
}

// encode returns the blocks in the canonical PEM form of a key file.
func encode(blocks []*pem.Block) []byte {
	var out bytes.Buffer
	for _, b := range blocks {
		// Encode fails only if a header's name contains a colon. In that case decode refuses the
		// file, because the output differs from its input.
		_ = pem.Encode(&out, b)
	}
	return out.Bytes()
}

// digest returns the final block of a key file. before is all the preceding content.
func digest(before []byte) []byte {
	sum := sha256.Sum256(before)
	return pem.EncodeToMemory(&pem.Block{Type: blockDigest, Bytes: sum[:]})
}
