package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
)

// passwordOf derives a user's password from the secret, so that the example needs no table of users.
// Replace it with a check by your identity provider.
func passwordOf(secret, user string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(user))
	return hex.EncodeToString(mac.Sum(nil))
}

// authenticate lets users reach only the wallet with their name. It runs before the router, so a
// rejected request places no identity.
func authenticate(secret string, next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/wallets/{key}/", func(w http.ResponseWriter, r *http.Request) {
		user, password, ok := r.BasicAuth()
		switch {
		case !ok || !hmac.Equal([]byte(password), []byte(passwordOf(secret, user))):
			w.Header().Set("WWW-Authenticate", `Basic realm="wallet"`)
			http.Error(w, "unknown user or wrong password", http.StatusUnauthorized)
		case user != r.PathValue("key"):
			http.Error(w, "this is another user's wallet", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
	return mux
}
