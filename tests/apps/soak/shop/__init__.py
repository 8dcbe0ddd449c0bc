"""The Django project that the soak test deploys."""
