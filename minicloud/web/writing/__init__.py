"""Code that is shared by the routes that write."""
