package helptext

import (
	"strings"
	"unicode/utf8"

	"warden/internal/lazy"
)

var (
	// phrase matches a word, or several in double quotes, such as a command that the text names.
	phrase = lazy.Regexp(`\(?"[^"]*"\S*|\S+`)
	// syllable matches a part of a long value, such as "[,uid=N]" or "worker|".
	syllable = lazy.Regexp(`.,?[^\[,|]*[,|]?`)
	// shellWord matches one word of a shell, with its quotes.
	shellWord = lazy.Regexp(`(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+`)
)

func columns(text string) int { return utf8.RuneCountInString(text) }

// wrap breaks text into lines of at most width columns. It splits a phrase or a word only if that
// is longer than a line. Pure.
func wrap(text string, width int) []string {
	lines := []string{""}
	var add func(gap, piece string)
	add = func(gap, piece string) {
		switch last := &lines[len(lines)-1]; {
		case columns(piece) > width && strings.Contains(piece, " "):
			for word := range strings.FieldsSeq(piece) {
				add(" ", word)
			}
		case columns(piece) > width:
			head := []rune(syllable().FindString(piece))
			cut := len(string(head[:min(len(head), width)]))
			add(gap, piece[:cut])
			add("", piece[cut:])
		case *last == "":
			*last = piece
		case columns(*last+gap+piece) <= width:
			*last += gap + piece
		default:
			lines = append(lines, piece)
		}
	}
	for _, piece := range phrase().FindAllString(text, -1) {
		add(" ", piece)
	}
	return lines
}

// WrapCommand breaks a command into lines that a shell reads as the same command. A flag stays with
// the word that follows it, if both fit. Only a single word can make a line wider than width. Pure.
func WrapCommand(command string, width int) (lines []string) {
	const indent, more = "    ", ` \`
	words, line := shellWord().FindAllString(command, -1), ""
	for len(words) > 0 {
		n := 1
		if len(words) > 1 && words[0][0] == '-' && words[1][0] != '-' && columns(indent+words[0]+" "+words[1]+more) <= width {
			n = 2
		}
		piece := strings.Join(words[:n], " ")
		switch words = words[n:]; {
		case line == "":
			line = piece
		case columns(line+" "+piece+more) <= width, len(words) == 0 && columns(line+" "+piece) <= width:
			line += " " + piece
		default:
			lines, line = append(lines, line+more), indent+piece
		}
	}
	return append(lines, line)
}
