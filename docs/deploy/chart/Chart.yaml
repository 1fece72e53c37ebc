apiVersion: v2
name: holdfast
description: Runs untrusted work, such as agents' code and batch jobs, in sandboxes
type: application
version: 0.2.0
