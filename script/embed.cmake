# Writes SOURCE, a C file that defines SYMBOL as the bytes of FILES. See synod_embed in CMakeLists.txt.
foreach(file ${FILES})
    file(READ ${file} hex HEX)
    if(NAMED)
        file(RELATIVE_PATH name ${CMAKE_CURRENT_LIST_DIR}/.. ${file})
        string(HEX ${name} name)
        set(hex "${name}00${hex}00")
    endif()
    string(REGEX REPLACE "(..)" "0x\\1," hex "${hex}")
    string(APPEND data "${hex}\n")
endforeach()
file(WRITE ${SOURCE} "#include \"base/bytes.h\"
static const uint8_t data[] = {${data}};
const struct bytes ${SYMBOL} = {.data = data, .size = sizeof data};
")
