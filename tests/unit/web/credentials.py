"""The token of the nodes in these tests."""

TOKEN = "s3cret-ключ"
BEARER = {"Authorization": ("Bearer " + TOKEN).encode().decode("latin-1")}
