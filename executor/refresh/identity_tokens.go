package refresh

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
	"warden/tmpfsmount"
)

// The files in warden.IdentityDir that belong to tokens, besides the tokens themselves.
const (
	keySetFile    = "jwks.json"
	discoveryFile = "openid-configuration"
	// audiencesFile has one audience a line, because the name of a token's file does not tell a
	// restarted daemon the audience.
	audiencesFile = ".audiences"
)

// tokenFiles returns the files for the tokens of an identity, and for their verifiers. All have the
// owner of key, and the tokens have its mode.
func tokenFiles(id executor.IdentityFiles, key tmpfsmount.File) (files []tmpfsmount.File) {
	add := func(name string, mode uint32, text string) {
		files = append(files, tmpfsmount.File{Name: name, UID: key.UID, GID: key.GID, Mode: mode, Data: sensitive.New([]byte(text))})
	}
	if len(id.KeySet) > 0 {
		add(keySetFile, 0o444, string(id.KeySet))
		add(discoveryFile, 0o444, string(id.Discovery))
	}
	if len(id.Tokens) > 0 {
		add(audiencesFile, 0o444, strings.Join(slices.Sorted(maps.Keys(id.Tokens)), "\n"))
	}
	for audience, token := range id.Tokens {
		add(taskspec.TokenFile(audience), key.Mode, token)
	}
	return files
}

// readTokens is the inverse of tokenFiles. It fills in the fields of id from the folder's current
// files.
func readTokens(folder tmpfsmount.Folder, id *executor.IdentityFiles) (first error) {
	read := func(name string) []byte {
		data, err := readOptional(folder, name)
		first = cmp.Or(first, err)
		return data
	}
	id.KeySet, id.Discovery, id.Tokens = read(keySetFile), read(discoveryFile), map[string]string{}
	for audience := range strings.FieldsSeq(string(read(audiencesFile))) {
		id.Tokens[audience] = string(read(taskspec.TokenFile(audience)))
	}
	return first
}

func sameTokens(a, b executor.IdentityFiles) bool {
	return maps.Equal(a.Tokens, b.Tokens) && bytes.Equal(a.KeySet, b.KeySet) && bytes.Equal(a.Discovery, b.Discovery)
}
