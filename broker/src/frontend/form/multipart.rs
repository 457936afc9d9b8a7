//! Parser for `multipart/form-data` bodies.
//!
//! It works on a whole body of limited size. X2Go clients don't send such forms, so a crate for
//! streams would be too much. As in x2gobroker 0.0.4.3, an invalid body has no fields, and files
//! are ignored.

/// Returns the names and values of all fields in order.
pub(super) fn fields<'a>(content_type: &str, body: &'a [u8]) -> Vec<(&'a [u8], &'a [u8])> {
    let mut fields = Vec::new();
    let Some(boundary) = boundary(content_type) else {
        return fields;
    };
    let Some(end) = rfind(body, format!("--{boundary}--").as_bytes()) else {
        return fields;
    };
    let mut rest = body.get(..end).unwrap_or_default();
    let delimiter = format!("--{boundary}\r\n");
    while !rest.is_empty() {
        let (part, after) = split_once(rest, delimiter.as_bytes()).unwrap_or((rest, &[]));
        fields.extend(field(part));
        rest = after;
    }
    fields
}

/// Returns name and value of a part; None for files and invalid parts.
fn field(part: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, value) = split_once(part, b"\r\n\r\n")?;
    let value = value.strip_suffix(b"\r\n")?;
    let parameters = head.split(|&b| b == b'\n').find_map(disposition)?;
    let name = parameter(parameters, b"name")?;
    let is_file = parameter(parameters, b"filename").is_some();
    if is_file { None } else { Some((name, value)) }
}

/// Returns the parameters after `Content-Disposition: form-data`.
fn disposition(line: &[u8]) -> Option<&[u8]> {
    let (name, value) = split_once(line, b":")?;
    if !name.eq_ignore_ascii_case(b"content-disposition") {
        return None;
    }
    let parameters = value.trim_ascii().strip_prefix(b"form-data")?;
    (parameters.is_empty() || parameters.starts_with(b";")).then_some(parameters)
}

/// Returns the value of a parameter such as `; name="task"`. Does not support semicolons in
/// quotes, since no known field has one in its name.
fn parameter<'a>(parameters: &'a [u8], wanted: &[u8]) -> Option<&'a [u8]> {
    let (_, value) = parameters
        .split(|&b| b == b';')
        .filter_map(|parameter| split_once(parameter.trim_ascii(), b"="))
        .find(|(name, _)| name.trim_ascii().eq_ignore_ascii_case(wanted))?;
    let unquoted = value.strip_circumfix(b"\"", b"\"");
    Some(unquoted.unwrap_or(value))
}

fn boundary(content_type: &str) -> Option<&str> {
    let parameters = content_type.split_once(';')?.1.as_bytes();
    let boundary = std::str::from_utf8(parameter(parameters, b"boundary")?).ok()?;
    // RFC 2046, 5.1.1: 1 to 70 characters.
    (1..=70).contains(&boundary.len()).then_some(boundary)
}

fn split_once<'a>(text: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = find(text, separator)?;
    Some((text.get(..at)?, text.get(at + separator.len()..)?))
}

/// Simple search; separators have at most 74 bytes.
fn find(text: &[u8], separator: &[u8]) -> Option<usize> {
    text.windows(separator.len())
        .position(|part| part == separator)
}

fn rfind(text: &[u8], separator: &[u8]) -> Option<usize> {
    text.windows(separator.len())
        .rposition(|part| part == separator)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::fields;

    const TYPE: &str = "multipart/form-data; boundary=BB";

    fn read(content_type: &str, body: &str) -> Vec<(String, String)> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        fields(content_type, body.as_bytes())
            .into_iter()
            .map(|(name, value)| (text(name), text(value)))
            .collect()
    }

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn fields_are_parsed_and_files_are_ignored() {
        let body = "preamble\r\n--BB\r\ncontent-disposition:form-data; name=task\r\n\r\nt\r\n\
            --BB\r\nContent-Type: text/plain\r\nContent-Disposition: form-data; name=\"user\"\r\n\
            \r\na\r\nb\r\n\
            --BB\r\nContent-Disposition: form-data; name=\"f\"; filename=\"x\"\r\n\r\nfile\r\n\
            --BB\r\nContent-Disposition: attachment; name=\"g\"\r\n\r\nno\r\n\
            --BB\r\nContent-Disposition: form-data; name=\"empty\"\r\n\r\n\r\n\
            --BB--\r\nContent-Disposition: form-data; name=\"late\"\r\n\r\nno\r\n";
        let expected = pairs(&[("task", "t"), ("user", "a\r\nb"), ("empty", "")]);
        assert_eq!(read(TYPE, body), expected);
        let quoted = "Multipart/Form-Data; charset=x; Boundary=\"BB\"";
        assert_eq!(read(quoted, body), expected);
    }

    #[test]
    fn invalid_body_has_no_fields() {
        let part = "--BB\r\nContent-Disposition: form-data; name=\"user\"\r\n\r\nalice\r\n";
        let long = format!("multipart/form-data; boundary={}", "B".repeat(71));
        for (content_type, body) in [
            ("multipart/form-data", format!("{part}--BB--")),
            ("multipart/form-data; boundary=", format!("{part}--BB--")),
            ("multipart/form-data; boundary=CC", format!("{part}--BB--")),
            (long.as_str(), format!("{part}--BB--")),
            (TYPE, part.to_owned()),
            (TYPE, "--BB--".to_owned()),
            (TYPE, "user=alice".to_owned()),
            (TYPE, String::new()),
            (TYPE, format!("{}--BB--", part.replace("\r\n\r\n", "\r\n"))),
        ] {
            assert_eq!(read(content_type, &body), [], "{content_type} {body}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bodies_do_not_panic(body in "(--BB|\r\n|Content-Disposition: form-data|; name=|\"|a|--){0,30}") {
            let n_fields = fields(TYPE, body.as_bytes()).len();
            prop_assert!(n_fields <= body.len());
        }
    }
}
