"""Drop-ins for the locks of other libraries."""
