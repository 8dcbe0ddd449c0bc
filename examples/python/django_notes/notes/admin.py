"""The admin site's configuration."""

from django.contrib import admin

from .models import Note, Tag


@admin.register(Note)
class NoteAdmin(admin.ModelAdmin):
    """Notes by day."""

    list_display = ("title", "written")
    list_filter = ("tags",)
    search_fields = ("title", "text")
    date_hierarchy = "written"


admin.site.register(Tag)
