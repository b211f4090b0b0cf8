package idlist

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

const (
	// LineBytesMax bounds a line or a CSV row. It is far longer than any identity.
	LineBytesMax  = 64 << 10
	byteOrderMark = "\ufeff"
)

var errTooLong = fmt.Errorf("it has more than %d bytes", LineBytesMax)

// lineReader decodes text and splits it at LF, CRLF and CR.
type lineReader struct {
	in      *bufio.Reader
	decoded bool // The input is not UTF-8. Its decoder replaces invalid data with U+FFFD.
	afterCR bool
	number  int   // of the last line
	err     error // what ended the input
	buf     []byte
}

// newLineReader detects the encoding from the first four bytes. No identity is shorter than that
// with its line break, so the wait delays none.
func newLineReader(r io.Reader) (*lineReader, error) {
	var buf [4]byte
	n, err := io.ReadFull(r, buf[:])
	head := buf[:n]
	switch err {
	case nil:
		r = io.MultiReader(bytes.NewReader(head), r)
	case io.EOF, io.ErrUnexpectedEOF: // A terminal would wait for more if it were read again.
		r = bytes.NewReader(head)
	default:
		return nil, err
	}
	for _, magic := range []string{"PK\x03\x04", "\xd0\xcf\x11\xe0", "\x1f\x8b"} { // xlsx, xls, gzip
		if bytes.HasPrefix(head, []byte(magic)) {
			return nil, fmt.Errorf("%w: it is a workbook or a compressed file; save it as CSV or text", ErrFormat)
		}
	}
	e := detectEncoding(string(head))
	if e != nil {
		r = e.NewDecoder().Reader(r)
	}
	return &lineReader{in: bufio.NewReaderSize(r, LineBytesMax), decoded: e != nil}, nil
}

// detectEncoding returns nil for UTF-8. Without a byte-order mark, it recognizes UTF-16 by the zero
// bytes of the first two characters, which are ASCII in a list.
func detectEncoding(head string) encoding.Encoding {
	zeros := func(i int) bool { return len(head) == 4 && head[i] == 0 && head[i+2] == 0 }
	switch {
	case head == "\xff\xfe\x00\x00", head == "\x00\x00\xfe\xff":
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case strings.HasPrefix(head, "\xff\xfe"), zeros(1):
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case strings.HasPrefix(head, "\xfe\xff"), zeros(0):
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}

// next returns the next line, without its line break and without a leading byte-order mark, which
// joined files have on any line. At the end of the input it returns r.err.
func (r *lineReader) next() (string, error) {
	r.buf = r.buf[:0]
	for r.err == nil {
		c, err := r.in.ReadByte()
		afterCR := r.afterCR
		r.err, r.afterCR = err, c == '\r'
		switch {
		case err != nil, c == '\n' && afterCR:
		case c == '\n', c == '\r':
			return r.finish()
		case len(r.buf) <= LineBytesMax:
			r.buf = append(r.buf, c)
		}
	}
	if r.err == io.EOF && len(r.buf) > 0 {
		return r.finish()
	}
	return "", r.err // After a read error, a partial line may be the start of another identity.
}

func (r *lineReader) finish() (string, error) {
	r.number++
	text := strings.TrimPrefix(string(r.buf), byteOrderMark)
	switch {
	case len(r.buf) > LineBytesMax:
		return "", errTooLong
	case r.decoded && strings.ContainsRune(text, utf8.RuneError):
		return "", errors.New("it has invalid UTF-16 or UTF-32, or U+FFFD; save the list as UTF-8")
	case strings.Contains(text, "\x00"):
		return "", errors.New("it has NUL bytes: the input is binary, mixes UTF-8 and UTF-16, or comes from find -print0")
	}
	return text, nil
}
