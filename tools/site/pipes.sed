# In a table's code, GitHub needs a backslash before a pipe, but Zensical would show that backslash.
:again
s/^(\|([^`]*`[^`]*`)*[^`]*`[^`]*)\\\|/\1|/
t again
