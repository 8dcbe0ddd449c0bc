/* Places the code of optional features together, so that less of it is resident while they are off.
 *
 * On a page fault, Linux also maps the cached pages nearby, so unused functions become resident if
 * they lie between used ones. The patterns match Rust's legacy mangling, and change only the order
 * of functions. `make bench-idle-features` measures the effect.
 */
OVERWRITE_SECTIONS {
  .text : {
    /* The functions of the crates for HTTP, object stores and discovery. */
    *(.text._ZN15quorumlite_http* .text._ZN4axum* .text._ZN7reqwest* .text._ZN3url*
      .text._ZN4http* .text._ZN2h2* .text._ZN5hyper* .text._ZN10hyper_util*
      .text._ZN12object_store* .text._ZN9quick_xml* .text._ZN8crc_fast*
      .text._ZN7mdns_sd* .text._ZN6domain*)
    /* The trait implementations and destructors of their types. */
    *(.text.*axum..* .text.*reqwest..* .text.*url..*
      .text.*http..* .text.*h2..* .text.*hyper..* .text.*hyper_util..*
      .text.*object_store..* .text.*quick_xml..* .text.*crc_fast..*
      .text.*mdns_sd..* .text.*domain..*)
    *(.text .text.*)
  }
}
