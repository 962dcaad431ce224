package services

import (
	"fmt"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

// splitWords splits a command at spaces, without expanding anything. Text in single quotes is
// literal. In double quotes, a backslash escapes only '"' and '\\'. Outside quotes, a backslash
// escapes any character. On success, the result is never nil. Pure.
func splitWords(s string) ([]string, error) {
	words, word, in := []string{}, []rune(nil), false
	quote, escaped := rune(0), false
	for _, r := range s {
		switch {
		case escaped:
			if quote == '"' && r != '"' && r != '\\' {
				word = append(word, '\\')
			}
			word, escaped = append(word, r), false
		case r == '\\' && quote != '\'':
			in, escaped = true, true
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word = append(word, r)
		case r == '\'' || r == '"':
			in, quote = true, r
		case r == ' ' || r == '\t' || r == '\n':
			if in {
				words, word, in = append(words, string(word)), nil, false
			}
		default:
			in, word = true, append(word, r)
		}
	}
	switch {
	case quote != 0:
		return nil, fmt.Errorf("the quote %c is not closed", quote)
	case escaped:
		return nil, fmt.Errorf("nothing follows the last backslash")
	case in:
		words = append(words, string(word))
	}
	return words, nil
}

var parseRestart = opt.WordOf(api.RestartCondition_RESTART_ANY, api.RestartCondition_RESTART_ON_FAILURE, api.RestartCondition_RESTART_NONE)
