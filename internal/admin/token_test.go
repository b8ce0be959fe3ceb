// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

const hexToken = "7b1e0c94a5d2f863aa51"

func tokenFile(t *testing.T, text string) string {
	return testtext.TempFile(t, "tokens", text)
}

// tokensOf returns the tokens of a file with this text.
func tokensOf(t *testing.T, text string) *Tokens {
	t.Helper()
	tokens, err := ReadTokens(tokenFile(t, text))
	if err != nil {
		t.Fatal(err)
	}
	return tokens
}

// TestMisplacedWords: rights and names never become a token, and no error repeats a token.
func TestMisplacedWords(t *testing.T) {
	const other = "Zm9vYmFy-Zm9vYmFy_Zm9v"
	for _, line := range []string{
		hexToken + " read=orders,cart-*",
		other + " change=orders,cart-* operate",
		other + " operate",
		other + " raed=orders,cart-*",
		other + " read:orders,cart-*",
		hexToken + " backup-service-account",
		"shop Read=orders,cart-*",
		"read=orders,cart-*",
		"read=orders " + hexToken,
	} {
		path := tokenFile(t, "# tokens\n"+line+"\n")
		_, ofDaemon := ReadTokens(path)
		_, ofCommand := FirstToken(path)
		for _, err := range []error{ofDaemon, ofCommand} {
			if err == nil || !strings.Contains(err.Error(), ":2: write the name first") ||
				strings.Contains(err.Error(), hexToken) || strings.Contains(err.Error(), other) {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}

func TestFormsOfTokens(t *testing.T) {
	for _, row := range [][2]string{
		{"backup-service-account", "abcdefghijklmnopqrstuv=="}, {"alice", "pass=word,with*marks"}, {"operate", hexToken},
		{"0123456789abcdef", hexToken},
	} {
		tokens, err := ReadTokens(tokenFile(t, row[0]+" "+row[1]))
		if name, _ := tokens.holder(row[1]); name != row[0] {
			t.Errorf("%s: holder %q, %v", row, name, err)
		}
	}
}

// TestRightsAtEndOfLongFile: a token whose rights the reader cut off would be an operator's token.
func TestRightsAtEndOfLongFile(t *testing.T) {
	line := "shop " + hexToken
	tokens, err := ReadTokens(tokenFile(t, strings.Repeat("\n", 64<<10-len(line))+line+" read=orders\n"))
	if name, rights := tokens.holder(hexToken); name != "shop" || rights.operate {
		t.Errorf("holder %q, %+v, %v", name, rights, err)
	}
}
