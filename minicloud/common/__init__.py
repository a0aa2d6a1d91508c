"""Small helpers and definitions that several packages share. They import from no other package."""
