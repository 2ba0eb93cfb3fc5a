/*
** Lets the loader ask a library which build it is. The build replaces the placeholder with the id
** declared in pinned_build.ts.
*/

const char *dust_sqlite_recipe(void){ return "@BUILD_ID@"; }
