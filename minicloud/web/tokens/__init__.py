"""What the routes for tokens need.

``grants`` decides which rights a new or edited token gets, and ``uses`` finds out when each token
was last used.
"""
