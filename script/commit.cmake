# Writes SOURCE, a C file that defines synod_commit: the abbreviated commit of the source tree, or "" if it is unknown.
# It runs in every build, and touches the file only if the commit has changed.
set(commit "$Format:%H$") # `git archive` fills this in (.gitattributes)
if(commit MATCHES "^[0-9a-f]+$")
    string(SUBSTRING ${commit} 0 8 commit)
elseif(EXISTS ${CMAKE_CURRENT_LIST_DIR}/../.git) # otherwise git could find an enclosing repository
    execute_process(COMMAND git describe --always --abbrev=8 --exclude=* --dirty=.modified
        WORKING_DIRECTORY ${CMAKE_CURRENT_LIST_DIR} OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT commit MATCHES "^[0-9a-f]+(\\.modified)?$")
    set(commit "")
endif()
file(CONFIGURE OUTPUT ${SOURCE} CONTENT "const char synod_commit[] = \"${commit}\";\n")
