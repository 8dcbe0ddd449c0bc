"""Notes, with tags."""

from django.db import models


class Tag(models.Model):
    """A word that notes may have in common."""

    name = models.SlugField(unique=True)

    def __str__(self) -> str:
        return self.name


class Note(models.Model):
    """A text with a title."""

    title = models.CharField(max_length=200)
    text = models.TextField(blank=True)
    written = models.DateTimeField(auto_now_add=True)
    tags = models.ManyToManyField(Tag, blank=True)

    class Meta:
        """The database itself refuses a blank title."""

        constraints = [
            models.CheckConstraint(condition=models.Q(title__regex=r"\S"), name="title_not_blank")
        ]

    def __str__(self) -> str:
        return self.title
