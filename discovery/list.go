package discovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"warden"
	"warden/advertise"
	"warden/internal/invisible"
	"warden/internal/lazy"
	"warden/internal/textfile"
)

var managerPort = strconv.Itoa(warden.DefaultPort)

// parseAddress completes HOST[:PORT] to HOST:PORT. The error does not quote the text.
func parseAddress(text, defaultPort string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = text, defaultPort
		if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
			host = text[1 : len(text)-1]
		}
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err == nil && n != 0 && host != "" && !secret().MatchString(host) {
		address := net.JoinHostPort(host, strconv.FormatUint(n, 10))
		if ip, err := netip.ParseAddr(host); err == nil && zonePattern().MatchString(ip.Zone()) {
			return address, nil
		}
		// A name may end with a dot.
		name := net.JoinHostPort(strings.TrimSuffix(host, "."), managerPort)
		if _, err := (advertise.Host{}).Address(name); err == nil && !mistypedIP().MatchString(host) && !strings.Contains(host, ":") {
			return address, nil
		}
	}
	return "", invalid("want HOST or HOST:PORT")
}

var (
	zonePattern = lazy.Regexp(`^[\w.-]{0,32}$`)
	// No host name consists of digits and dots.
	mistypedIP = lazy.Regexp(`^[0-9.]+$`)
	// As in standalone Swarm, 10.0.0.[1:20] and node-[01:12] stand for several hosts.
	rangePattern = lazy.Regexp(`^([^\[\]]+)\[(\d{1,5}):(\d{1,5})\]([^\[\]]*)$`)
)

// list is a back end whose addresses are fixed.
type list []string

func (l list) find(context.Context) ([]string, error) { return l, nil }

func parseList(text string) (list, error) {
	l, err := list(nil).add(text)
	if err == nil && len(l) == 0 {
		err = invalid("want HOST or HOST:PORT")
	}
	return l, err
}

// add appends the addresses in a line. Commas separate them.
func (l list) add(line string) (list, error) {
	for word := range strings.SplitSeq(line, ",") {
		if word = strings.TrimFunc(word, padding); word == "" {
			continue
		}
		from, to, spell := 0, 0, func(int) string { return word }
		if m := rangePattern().FindStringSubmatch(word); m != nil {
			from, _ = strconv.Atoi(m[2])
			to, _ = strconv.Atoi(m[3])
			spell = func(n int) string { return fmt.Sprintf("%s%0*d%s", m[1], len(m[2]), n, m[4]) }
		}
		if from > to {
			return nil, invalid("a range ends before it begins")
		}
		if len(l)+to-from >= entriesMax {
			return nil, warden.Errorf(warden.CodeTooLarge, "", "there are more than %d addresses", entriesMax)
		}
		for n := from; n <= to; n++ {
			address, err := parseAddress(spell(n), managerPort)
			if err != nil {
				return nil, err
			}
			l = append(l, address)
		}
	}
	return l, nil
}

// padding reports whether editors, shells or web pages may have put r around an address.
func padding(r rune) bool {
	return invisible.Stray(r) || strings.ContainsRune("\"'\x1a", r)
}

// file is a back end that reads the file at this path.
type file string

// newFile reads what follows "file://". The path may be relative, as in standalone Swarm.
func newFile(path string) (file, error) {
	if plain, err := url.PathUnescape(path); err == nil && warden.Printable(plain) {
		path = plain
	}
	if rest, ok := strings.CutPrefix(path, "localhost/"); ok {
		path = "/" + rest
	}
	if path == "" {
		return "", warden.Hint(invalid("the URL names no file"), "write it like file:///etc/warden/managers")
	}
	if path[0] == '/' && len(filepath.VolumeName(path[1:])) == len("C:") {
		path = path[1:]
	}
	return file(path), nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

func (f file) find(ctx context.Context) ([]string, error) {
	text, err := textfile.Read(ctx, string(f), answerMax)
	if err != nil {
		return nil, err
	}
	var l list
	for i, line := range strings.Split(lineEnds.Replace(string(text)), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if l, err = l.add(line); err != nil {
			return nil, warden.Hint(warden.Wrap(fmt.Sprintf("line %d", i+1), err), "write one address on each line, such as 192.0.2.1:2377; a comment begins with #")
		}
	}
	return l, nil
}

// Portable returns a text for Parse that means the same in every working directory.
func (s *Source) Portable() string {
	if f, ok := s.backend.(file); ok && !filepath.IsAbs(string(f)) {
		if path, err := filepath.Abs(string(f)); err == nil {
			return "file://" + strings.ReplaceAll(filepath.ToSlash(path), "%", "%25")
		}
	}
	return s.text
}
