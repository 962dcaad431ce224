package taskspec

import (
	"crypto/sha256"
	"strings"

	"warden"
)

// All managers must reach the same result, so these functions may change only with a higher
// warden.ApplyVersion.

// Registry returns the host of an image's registry, such as "docker.io" or "registry.example:5000".
// It returns "" if the image has no registry, or if the registry is ambiguous.
func Registry(image string) string {
	if image == warden.HostImage {
		return ""
	}
	host, _, _ := strings.Cut(nameImage(image).repository, "/")
	return host
}

// registryMax is the maximum length of a host name with a port, in bytes.
const registryMax = warden.HostnameMax + 6

// RegistryHost returns the canonical form of a registry such as "registry.example:5000" or
// "https://registry.example/v2/". An empty string means Docker Hub. Errors: CodeInvalid.
func RegistryHost(s string) (string, error) {
	host := strings.ToLower(strings.TrimSpace(s))
	for _, scheme := range []string{"https://", "http://"} {
		host = strings.TrimPrefix(host, scheme)
	}
	host, _, _ = strings.Cut(host, "/")
	switch host {
	case "", "index.docker.io", "registry-1.docker.io", "hub.docker.com":
		host = defaultRegistry
	}
	if len(host) > registryMax || !registryPattern().MatchString(host) || !strings.ContainsAny(host, ".:") {
		return "", warden.Hint(invalid("%q is not a registry", warden.Clip(s)), "write its host name as in the names of its images: registry.example or registry.example:5000")
	}
	return host, nil
}

// LoginName returns the name of the secret that holds the login for a registry. The result follows
// the usual rules for names. Pure.
func LoginName(registry string) string {
	name := strings.Trim(strings.Map(func(r rune) rune {
		if r == ':' || r == '[' || r == ']' {
			return '_'
		}
		return r
	}, registry), "_")
	if len(name) <= warden.NameMax && !strings.Contains(registry, "[") {
		return name
	}
	const tail = 10
	sum := sha256.Sum256([]byte(registry))
	return strings.TrimRight(name[:min(len(name), warden.NameMax-tail-1)], "._-") + "-" + warden.Base36(sum[:6], tail)
}

// FurtherLoginName returns the name of the login with the ID if another secret has the registry's
// LoginName. Pure.
func FurtherLoginName(registry, id string) string {
	name := LoginName(registry)
	return name[:min(len(name), warden.NameMax-warden.IDLength-1)] + "-" + id
}

// AnyLogin is the zone of a LoginReference to all logins for a registry.
const AnyLogin = "*"

// LoginReference names the login for a registry and a zone, or the login without zones if zone is
// empty. No secret has this name. A client looks it up so that the manager can record an attempt on
// a hidden login, whose name the client cannot know. Pure.
func LoginReference(registry, zone string) string { return registry + "/" + zone }

// ParseLoginReference undoes LoginReference. Pure.
func ParseLoginReference(text string) (registry, zone string, ok bool) { return strings.Cut(text, "/") }
