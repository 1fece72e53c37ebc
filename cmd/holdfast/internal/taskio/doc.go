// Package taskio follows a submitted task through outages, brings its output and files
// back, and explains how it ended.
package taskio
