package main

import (
	"fmt"
	"regexp"
	"strings"
)

// allowedSkip is one entry of the list of tests that may skip themselves.
type allowedSkip struct {
	pkg    string
	test   *regexp.Regexp // matches the whole name of the test, with its parents
	reason string
}

// skipList is the content of test/skips.txt, which describes its own format.
type skipList []allowedSkip

var skipLine = regexp.MustCompile(`^(\S+)\s+(\S+)\s+(\S.*)$`)

func parseSkips(text string) (skipList, error) {
	var list skipList
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := skipLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("line %d: want a package, a test and a reason", i+1)
		}
		test, err := regexp.Compile("^(?:" + m[2] + ")$")
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		list = append(list, allowedSkip{m[1], test, m[3]})
	}
	return list, nil
}

// allows reports whether the list names the test with the reason that the test gave. A listed test
// that skips itself for another reason, such as a missing program, is not allowed.
func (l skipList) allows(pkg, test, reason string) bool {
	for _, a := range l {
		if a.pkg == pkg && a.test.MatchString(test) && strings.Contains(reason, a.reason) {
			return true
		}
	}
	return false
}
