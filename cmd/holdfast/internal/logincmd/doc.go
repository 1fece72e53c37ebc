// Package logincmd has the commands with which users sign in, keep their profiles and open
// the dashboard.
package logincmd
