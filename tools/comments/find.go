package main

import (
	"go/format"
	"go/scanner"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	widthMax = 100
	tabWidth = 4
)

// language describes the comments of one kind of file.
type language struct {
	marker string
	find   func(src string) []comment
	format func(src []byte) ([]byte, error) // nil if the language has no formatter
}

// comment is the position of one line of a comment. Both numbers count from 0.
type comment struct {
	line, offset int
	afterString  bool // the line begins inside a raw string, so no line can be inserted above it
}

// languageOf returns the language of a file, or nil if its comments are not checked.
func languageOf(name string) *language {
	switch ext := filepath.Ext(name); {
	case ext == ".go":
		return &language{"//", slashComments, format.Source}
	case ext == ".proto":
		return &language{"//", slashComments, nil}
	case ext == ".sh", ext == ".service", ext == ".mk", filepath.Base(name) == "Makefile", name == ".ci/run":
		return &language{"#", hashComments, nil}
	case ext == ".txtar":
		return &language{"#", func(src string) []comment {
			script, _, _ := strings.Cut(src, "\n-- ") // The script's input files follow.
			return hashComments(script)
		}, nil}
	}
	return nil
}

// slashComments finds the comments that begin with two slashes. Go's scanner reads protobuf well
// enough for this purpose.
func slashComments(src string) (found []comment) {
	file := token.NewFileSet().AddFile("", -1, len(src))
	var s scanner.Scanner
	s.Init(file, []byte(src), nil, scanner.ScanComments)
	stringEnd := -1
	for {
		pos, tok, text := s.Scan()
		at := file.PositionFor(pos, false)
		switch {
		case tok == token.EOF:
			return found
		case tok == token.STRING && strings.Contains(text, "\n"):
			stringEnd = at.Line + strings.Count(text, "\n")
		case tok == token.COMMENT && strings.HasPrefix(text, "//"):
			found = append(found, comment{at.Line - 1, at.Column - 1, at.Line == stringEnd})
		}
	}
}

// hashComments finds the lines that hold nothing but a comment which begins with "# ".
func hashComments(src string) (found []comment) {
	for i, line := range strings.Split(src, "\n") {
		if text := strings.TrimLeft(line, " \t"); strings.HasPrefix(text, "# ") {
			found = append(found, comment{line: i, offset: len(line) - len(text)})
		}
	}
	return found
}

// unbreakable matches a directive such as //go:build, and a comment of one word, such as a URL.
var unbreakable = regexp.MustCompile(`^//[a-z]+:\S|^(//|#)\s*\S+$`)

// tooWide returns the comments of src that end beyond widthMax.
func tooWide(lang *language, src string) []comment {
	lines := strings.Split(src, "\n")
	return slices.DeleteFunc(lang.find(src), func(c comment) bool {
		line := lines[c.line]
		return width(line) <= widthMax || c.standsAlone(line) && unbreakable.MatchString(line[c.offset:])
	})
}

// standsAlone reports whether the comment's line has no code.
func (c comment) standsAlone(line string) bool { return strings.TrimSpace(line[:c.offset]) == "" }

func width(line string) int {
	return utf8.RuneCountInString(line) + (tabWidth-1)*strings.Count(line, "\t")
}
