/* Places the code of optional features together, so that less of it is resident while they are off.
 *
 * On a page fault, Linux also maps the cached pages nearby, so unused functions become resident if
 * they lie between used ones. The patterns change only the order of functions.
 * `make bench-idle-features` measures the effect.
 */
OVERWRITE_SECTIONS {
  .text : {
    /* The functions that name a crate for HTTP, object stores or discovery, in their path or their
     * type arguments. Rust's v0 mangling writes a crate as `_`, its length and its name. */
    *(.text.*_15quorumlite_http* .text.*_4axum* .text.*_9axum_core* .text.*_7reqwest*
      .text.*_3url* .text.*_4http* .text.*_2h2* .text.*_5hyper* .text.*_10hyper_util*
      .text.*_12object_store* .text.*_9quick_xml* .text.*_8crc_fast*
      .text.*_7mdns_sd* .text.*_6domain*)
    *(.text .text.*)
  }
}
