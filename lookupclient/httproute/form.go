package httproute

import (
	"bufio"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
)

const (
	typeEncodedForm   = "application/x-www-form-urlencoded"
	typeMultipartForm = "multipart/form-data"
)

// hasParsedForm reports whether middleware may have read a form from the body of req.
func hasParsedForm(req *http.Request) bool {
	parsed := req.PostForm != nil || req.MultipartForm != nil
	if !parsed || req.Body == nil || req.ContentLength == 0 {
		return false
	}
	mediaType, _, _ := mime.ParseMediaType(req.Header.Get("Content-Type"))
	return mediaType == typeEncodedForm || mediaType == typeMultipartForm
}

// isOverriddenPost reports whether middleware has parsed the encoded form of a POST, and has then
// changed the method to one for which net/http parses no such form, such as DELETE.
func isOverriddenPost(req *http.Request) bool {
	switch req.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
		return false
	}
	if len(req.PostForm) == 0 || req.MultipartForm != nil {
		return false
	}
	return strings.EqualFold(req.Form.Get("_method"), req.Method) ||
		strings.EqualFold(req.Header.Get("X-HTTP-Method-Override"), req.Method)
}

// restoreForm gives req a body with its parsed form again, if the parser has consumed the original, and
// reports whether it has. The caller must close the body.
func restoreForm(req *http.Request) bool {
	mediaType, parameters, _ := mime.ParseMediaType(req.Header.Get("Content-Type"))
	if !probeConsumed(req, parameters["boundary"]) {
		return false
	}
	if form := req.MultipartForm; form != nil && mediaType == typeMultipartForm {
		r, w := io.Pipe()
		go func() { w.CloseWithError(writeMultipart(w, form, parameters["boundary"])) }()
		req.Body = r
		req.ContentLength = -1
		return true
	}
	text := req.PostForm.Encode() // empty for a malformed multipart form, which the owner rejects too
	req.Body = io.NopCloser(strings.NewReader(text))
	req.ContentLength = int64(len(text))
	return true
}

// probeConsumed reports whether the start of a form is missing from the body of req. A parser stops
// at an error, ParseForm skips some forms, and middleware may put the original back. If the result
// is false, req has a body and a length that can be sent.
func probeConsumed(req *http.Request, boundary string) bool {
	body := bufio.NewReader(req.Body)
	req.Body = io.NopCloser(body)
	if _, err := body.Peek(1); err != nil {
		return !errors.As(err, new(*http.MaxBytesError))
	}
	delimiter := "--" + boundary
	if start, _ := body.Peek(len(delimiter)); string(start) == delimiter {
		return false
	}
	if req.MultipartForm == nil && len(req.PostForm) > 0 {
		return false // an encoded form has fields only if it was read to its end
	}
	rest := prefetch(req).Body.(*prefetchedBody)
	req.Body = rest
	if rest.err == io.EOF && req.ContentLength > 0 {
		return int64(rest.start.Len()) < req.ContentLength
	}
	req.ContentLength = -1
	return len(req.PostForm) > 0
}

func writeMultipart(to io.Writer, form *multipart.Form, boundary string) error {
	w := multipart.NewWriter(to)
	if err := w.SetBoundary(boundary); err != nil {
		return err
	}
	for name, values := range form.Value {
		for _, value := range values {
			if err := w.WriteField(name, value); err != nil {
				return err
			}
		}
	}
	for _, files := range form.File {
		for _, file := range files {
			if err := writeFile(w, file); err != nil {
				return err
			}
		}
	}
	return w.Close()
}

func writeFile(w *multipart.Writer, header *multipart.FileHeader) error {
	file, err := header.Open()
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	part, err := w.CreatePart(header.Header)
	if err != nil {
		return err
	}
	_, err = io.Copy(part, file)
	return err
}
