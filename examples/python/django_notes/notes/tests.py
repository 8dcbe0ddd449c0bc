"""python examples/python/django_notes/manage.py test notes"""

# ruff: noqa: PT009, PT027

from django.contrib.auth.models import User
from django.db import IntegrityError, transaction
from django.test import TestCase

from .models import Note, Tag


class NotesTest(TestCase):
    """On a database in memory."""

    def test_a_note_is_written_in_the_admin(self) -> None:
        """The note can be found by its day and its tag."""
        self.client.force_login(User.objects.create_superuser("ann"))
        tag = Tag.objects.create(name="raft")
        form = {"title": "Quorum", "text": "two of three", "tags": [tag.pk]}
        added = self.client.post("/admin/notes/note/add/", form, follow=True)
        self.assertContains(added, "was added successfully")
        note = Note.objects.get(tags__name="raft")
        day = f"written__year={note.written.year}&written__month={note.written.month}"
        for query in (f"?{day}", f"?tags__id__exact={tag.pk}", "?q=three"):
            with self.subTest(query):
                self.assertContains(self.client.get(f"/admin/notes/note/{query}"), "Quorum")

    def test_a_note_has_a_title(self) -> None:
        """The constraint also applies without form validation."""
        with self.assertRaises(IntegrityError), transaction.atomic():
            Note.objects.create(title="  ")
        self.assertFalse(Note.objects.exists())
