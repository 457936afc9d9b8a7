//! Writes a ZIP archive as a stream, following PKWARE's APPNOTE.TXT.
//!
//! Readers that don't seek need Deflate to find the end of a streamed entry. Without compression, it spares the CPU of a
//! shared server, and the size is predictable.

use std::io::{self, Read, Write};

use anyhow::Result;
use flate2::write::DeflateEncoder;
use flate2::{Compression, CrcReader};
use times::ZonedDateTime;

pub(super) struct ZipWriter<W> {
    output: W,
    offset: u64,
    /// The central directory, which follows the last entry.
    directory: Vec<u8>,
    n_entries: u64,
}

pub(super) struct Entry<'a> {
    /// A folder's name ends with a slash.
    pub(super) name: &'a [u8],
    /// As in stat(2).
    pub(super) mode: u32,
    /// In the local time zone, because the basic headers have no zone.
    pub(super) modified: ZonedDateTime,
}

/// What is known only after the contents of an entry.
#[derive(Default)]
struct Totals {
    crc32: u32,
    stored: u64,
    size: u64,
}

/// Concatenates integers as little-endian bytes.
macro_rules! fields {
    ($($value:expr),+ $(,)?) => { [$(&$value.to_le_bytes()[..]),+].concat() };
}

impl<W: Write> ZipWriter<W> {
    pub(super) fn new(output: W) -> Self {
        Self {
            output,
            offset: 0,
            directory: Vec::new(),
            n_entries: 0,
        }
    }

    /// Ignores the `contents` of a folder.
    pub(super) fn add(&mut self, entry: &Entry<'_>, contents: impl Read) -> Result<()> {
        let mut start = self.offset;
        let mut extra = entry.timestamp_field();
        let mut totals = Totals::default();
        let header = entry.header(BASIC_VERSION, &totals, &extra)?;
        self.write(&[LOCAL_HEADER, &header, entry.name, &extra])?;
        if !entry.is_folder() {
            totals = self.write_contents(contents)?;
        }

        let mut version = BASIC_VERSION;
        if needs_zip64(start.max(totals.stored)) {
            version = ZIP64_VERSION;
            extra.extend(fields![
                ZIP64_FIELD,
                24_u16,
                totals.size,
                totals.stored,
                start
            ]);
            [totals.size, totals.stored, start] = [u64::MAX; 3];
        }
        let header = entry.header(version, &totals, &extra)?;
        // No comment, the first disk, and no internal attributes.
        let rest = fields![0_u16, 0_u16, 0_u16, entry.mode << 16, saturated(start)];
        let made_by = MADE_BY.to_le_bytes();
        let record = [CENTRAL_HEADER, &made_by, &header, &rest, entry.name, &extra];
        self.directory.extend(record.concat());
        self.n_entries += 1;
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let directory = std::mem::take(&mut self.directory);
        let start = self.offset;
        let size = directory.len() as u64;
        let count = self.n_entries;
        self.write(&[&directory])?;
        // The zeros are numbers of disks, and the length of a comment.
        if needs_zip64(start) {
            let head = fields![ZIP64_END_BYTES, MADE_BY, ZIP64_VERSION, 0_u32, 0_u32];
            let place = fields![count, count, size, start];
            let locator = fields![0_u32, self.offset, 1_u32];
            self.write(&[ZIP64_END, &head, &place, ZIP64_LOCATOR, &locator])?;
        }
        let count = u16::try_from(count)?;
        let size = u32::try_from(size)?;
        let end = fields![0_u16, 0_u16, count, count, size, saturated(start), 0_u16];
        self.write(&[END, &end])?;
        Ok(self.output.flush()?)
    }

    fn write_contents(&mut self, contents: impl Read) -> io::Result<Totals> {
        let mut contents = CrcReader::new(contents);
        let mut encoder = DeflateEncoder::new(&mut self.output, Compression::none());
        let size = io::copy(&mut contents, &mut encoder)?;
        encoder.try_finish()?;
        let stored = encoder.total_out();
        drop(encoder);
        self.offset += stored;

        let crc32 = contents.crc().sum();
        let descriptor = if needs_zip64(stored) {
            fields![crc32, stored, size]
        } else {
            fields![crc32, saturated(stored), saturated(size)]
        };
        self.write(&[DATA_DESCRIPTOR, &descriptor])?;
        Ok(Totals {
            crc32,
            stored,
            size,
        })
    }

    fn write(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        let bytes = parts.concat();
        self.offset += bytes.len() as u64;
        self.output.write_all(&bytes)
    }
}

impl Entry<'_> {
    fn is_folder(&self) -> bool {
        self.name.ends_with(b"/")
    }

    /// Returns the fields that the local and the central header share.
    fn header(&self, version: u16, totals: &Totals, extra: &[u8]) -> Result<Vec<u8>> {
        let method = if self.is_folder() { STORED } else { DEFLATE };
        let mut flags = if self.is_folder() { 0 } else { HAS_DESCRIPTOR };
        if str::from_utf8(self.name).is_ok() {
            flags |= IS_UTF8;
        }
        Ok(fields![
            version,
            flags,
            method,
            dos_time(&self.modified),
            totals.crc32,
            saturated(totals.stored),
            saturated(totals.size),
            u16::try_from(self.name.len())?,
            u16::try_from(extra.len())?,
        ])
    }

    /// Returns Info-ZIP's extra field with the time in UTC, which readers prefer if they know it.
    fn timestamp_field(&self) -> Vec<u8> {
        let seconds = self
            .modified
            .timestamp()
            .as_second()
            .try_into()
            .unwrap_or(0);
        fields![TIMESTAMP_FIELD, 5_u16, HAS_MODIFIED, saturated(seconds)]
    }
}

fn dos_time(time: &ZonedDateTime) -> u32 {
    let year = u32::from(time.year().clamp(1980, 2107).abs_diff(1980));
    let fields = [
        time.month(),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
    ];
    let [month, day, hour, minute, second] = fields.map(|it| u32::from(it.unsigned_abs()));
    (year << 25) | (month << 21) | (day << 16) | (hour << 11) | (minute << 5) | (second / 2)
}

/// The highest value of 32 bits refers to a field of ZIP64.
fn needs_zip64(value: u64) -> bool {
    saturated(value) == u32::MAX
}

fn saturated(value: u64) -> u32 {
    value.try_into().unwrap_or(u32::MAX)
}

const LOCAL_HEADER: &[u8] = b"PK\x03\x04";
const DATA_DESCRIPTOR: &[u8] = b"PK\x07\x08";
const CENTRAL_HEADER: &[u8] = b"PK\x01\x02";
const ZIP64_END: &[u8] = b"PK\x06\x06";
const ZIP64_END_BYTES: u64 = 44;
const ZIP64_LOCATOR: &[u8] = b"PK\x06\x07";
const END: &[u8] = b"PK\x05\x06";
const BASIC_VERSION: u16 = 20;
const ZIP64_VERSION: u16 = 45;
/// The high byte stands for Unix.
const MADE_BY: u16 = 0x0300 | ZIP64_VERSION;
const STORED: u16 = 0;
const DEFLATE: u16 = 8;
const HAS_DESCRIPTOR: u16 = 1 << 3;
const IS_UTF8: u16 = 1 << 11;
const ZIP64_FIELD: u16 = 0x0001;
const TIMESTAMP_FIELD: u16 = 0x5455;
const HAS_MODIFIED: u8 = 1;

#[cfg(test)]
mod tests {
    use std::io::{Seek as _, SeekFrom, read_to_string};

    use flate2::read::DeflateDecoder;
    use rawzip::time::ZipDateTimeKind;
    use rawzip::{RECOMMENDED_BUFFER_SIZE, ZipArchive};

    use super::{Entry, ZipWriter};

    #[test]
    fn library_reads_names_times_and_contents_also_beyond_four_gigabytes() {
        let entry = Entry {
            name: "Übung 10:30".as_bytes(),
            mode: 0o100_640,
            modified: "2026-06-01 18:30:10[-07:00]".parse().unwrap(),
        };
        for offset in [0, u64::from(u32::MAX) - 1, u32::MAX.into(), 1 << 33] {
            let mut file = tempfile::tempfile().unwrap();
            file.seek(SeekFrom::Start(offset)).unwrap();
            let mut writer = ZipWriter::new(&file);
            writer.offset = offset;
            writer.add(&entry, &b"text"[..]).unwrap();
            writer.finish().unwrap();

            let mut buffer = vec![0; RECOMMENDED_BUFFER_SIZE];
            let archive = ZipArchive::from_file(file, &mut buffer).unwrap();
            let mut headers = archive.entries(&mut buffer);
            let header = headers.next_entry().unwrap().unwrap();
            assert_eq!(header.file_path().as_bytes(), entry.name);
            assert!(header.flags().is_utf8());
            assert_eq!(header.mode().value(), entry.mode);
            let dos = header.last_modified_dos();
            assert_eq!(dos.year(), 2026);
            assert_eq!(
                [
                    dos.month(),
                    dos.day(),
                    dos.hour(),
                    dos.minute(),
                    dos.second()
                ],
                [6, 1, 18, 30, 10]
            );
            let ZipDateTimeKind::Utc(exact) = header.last_modified() else {
                panic!("the extra field is missing");
            };
            assert_eq!(exact.to_unix(), entry.modified.timestamp().as_second());
            let stored = archive.get_entry(header.wayfinder()).unwrap();
            let contents = stored.verifying_reader(DeflateDecoder::new(stored.reader()));
            assert_eq!(read_to_string(contents).unwrap(), "text");
        }
    }
}
