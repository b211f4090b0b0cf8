package routes

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestResponseSource(t *testing.T) {
	for _, test := range []struct{ source, header, body, want string }{
		{"x-id:{key}", "X-Id: 7\n", "text", "7"},
		{"x-id:{key}", "X-Id: 7\nX-Id: 8\n", "", "error"},
		{"Location:/docs/{key}", "Location: https://a.test/docs/a%20b/edit?x\n", "", "a b"},
		{"Location:/docs/{key}", "Location: /login\n", "", ""},
		{"Set-Cookie:sid={key}", "Set-Cookie: sid=s%3A7; Path=/\nSet-Cookie: a=1\n", "", "s:7"},
		{"Set-Cookie:sid={key}", "Set-Cookie: sid=deleted; Max-Age=0\n", "", ""},
		{"Set-Cookie:sid={key}", "Set-Cookie: sid=x; Expires=Thu, 01 Jan 1970 00:00:01 GMT\n", "", ""},
		{"json:room.id={key}", "", `{"room":{"id":9007199254740993}}`, "9007199254740993"},
		{"json:id={key}", "", `{"id":"\u00e9"}`, "é"},
		{"json:id={key}", "", `{"error":"full"}`, ""},
		{"json:id={key}", "", `{"id":[1]}`, "error"},
		{"json:id={key}", "", `<html>`, "error"},
		{"json:id={key}", "", `{"id":1}` + strings.Repeat(" ", jsonBytesMax), "error"},
	} {
		source, err := parseResponseSource(test.source)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(strings.NewReader("HTTP/1.1 200 OK\n"+test.header+"\n"+test.body)), nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := source.key(resp)
		if err != nil {
			got = "error"
		} else if body, _ := io.ReadAll(resp.Body); string(body) != test.body {
			t.Errorf("%.40q: got the body %q, want it unchanged", test, body)
		}
		if got != test.want {
			t.Errorf("%.40q: got %q, want %q", test, got, test.want)
		}
	}
}
