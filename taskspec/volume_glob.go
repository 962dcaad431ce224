package taskspec

import "strings"

// VolumeGlob describes all names that a mount's source can give to a volume of the service. The
// result is a name, or has one * in place of everything from the first to the last placeholder. It
// may cover more names than the source can give, but never fewer. Pure.
func VolumeGlob(source, service string) string {
	source = placeholder().ReplaceAllStringFunc(source, func(s string) string {
		if placeholder().FindStringSubmatch(s)[1] == serviceName {
			return service
		}
		return s
	})
	first, last := strings.Index(source, "{{"), strings.LastIndex(source, "}}")
	if first < 0 || last < first {
		return source
	}
	return strings.TrimRight(source[:first], blanks) + "*" + strings.TrimLeft(source[last+2:], blanks)
}

// GlobsMeet reports whether some name fits both a and b, which have at most one * each. Pure.
func GlobsMeet(a, b string) bool {
	aStart, aEnd, aOpen := strings.Cut(a, "*")
	bStart, bEnd, bOpen := strings.Cut(b, "*")
	switch {
	case aOpen && bOpen:
		return (strings.HasPrefix(aStart, bStart) || strings.HasPrefix(bStart, aStart)) &&
			(strings.HasSuffix(aEnd, bEnd) || strings.HasSuffix(bEnd, aEnd))
	case aOpen:
		return strings.HasPrefix(b, aStart) && strings.HasSuffix(b[len(aStart):], aEnd)
	case bOpen:
		return GlobsMeet(b, a)
	}
	return a == b
}
